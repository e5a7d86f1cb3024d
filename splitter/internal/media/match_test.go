package media_test

import (
	"slices"
	"strings"
	"testing"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
)

// sections describes tracks such as "v en de/ac3 text".
func sections(t *testing.T, list string) []sdp.Media {
	var tracks []media.Track
	for word := range strings.FieldsSeq(list) {
		language, variant, _ := strings.Cut(word, "/")
		track := media.AudioTrack(media.Mulaw, 8000, 1)
		switch {
		case word == "v":
			track = media.VideoTrack(media.H264)
		case word == "hevc":
			track = media.VideoTrack(media.H265)
		case variant == "text":
			track = media.SparseTrack(media.WebVTT, 90000)
		case variant == "ac3":
			track = media.AudioTrack(media.AC3, 48000, 6)
		case variant == "ad":
			track.Role = media.Description
		}
		track.Language = media.LanguageTag(language)
		tracks = append(tracks, track)
	}
	s, err := media.Describe(tracks, func(int) int { return 96 })
	if err != nil {
		t.Fatal(err)
	}
	return s.Media
}

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		have, next string
		want       []int // nil if viewers cannot continue
	}{
		{"v en de", "v en de", []int{0, 1, 2}},
		{"v en de", "de v en", []int{2, 0, 1}},
		{"v en de en/text", "v en", []int{0, 1}},
		{"v en", "v en de de/text", []int{0, 1, -1, -1}},
		{"v en de", "v de", []int{0, 1}},
		{"v en de", "v fr de", []int{0, 1, 2}},
		{"v en de", "v und und", []int{0, 1, 2}},
		{"v en/ad en", "v en", []int{0, 2}},
		{"v en de", "v en de/ac3", []int{0, 1, -1}},
		{"v en", "v fr/ac3 de", []int{0, -1, 1}},
		{"v en/text de/text", "v de/text", []int{0, 2}},
		{"v en", "v en/ac3", nil},
		{"v en", "v", nil},
		{"v", "v en", nil},
		{"v en", "hevc en", nil},
		{"v en", "v v en", nil},
	} {
		got, ok := media.Match(sections(t, c.have), sections(t, c.next), false)
		if ok != (c.want != nil) || ok && !slices.Equal(got, c.want) {
			t.Errorf("from %q to %q: got %v, %t; want %v", c.have, c.next, got, ok, c.want)
		}
	}
}
