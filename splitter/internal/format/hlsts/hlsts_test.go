package hlsts

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/proxy/playlist"
	"weir/splitter/internal/format/media"
)

func TestVariants(t *testing.T) {
	f := func(video string, audio []string, want, omitted string) {
		t.Helper()
		source := "#EXTM3U\n"
		const entry = variantTag + "BANDWIDTH=1,CODECS=%q,RESOLUTION=16x16%s\nv.m3u8?a=b\n"
		for _, c := range audio {
			source += fmt.Sprintf("#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=%q,URI=%q\n", strings.ToLower(c), c+".m3u8")
		}
		for _, c := range audio {
			source += fmt.Sprintf(entry, video+","+c, fmt.Sprintf(",AUDIO=%q", strings.ToLower(c)))
		}
		text, warning, err := Playlist(fmt.Appendf([]byte(source), entry, video, ""))
		if err != nil {
			warning = err.Error()
		}
		var got string
		for line := range strings.Lines(string(text)) {
			if line[0] == '#' {
				line = attribute(line, "URI") + attribute(line, "CODECS") + " " + attribute(line, ",AUDIO")
			}
			got += " " + line
		}
		if strings.Join(strings.Fields(got), " ") != want || !strings.Contains(warning, omitted) {
			t.Errorf("want %s without %q, got %q and\n%s", want, omitted, warning, text)
		}
	}
	f("avc1.1,mp4a.40.2", nil, "avc1.1,mp4a.40.2 v.ts.m3u8?a=b", "")
	f("avc1.1,fLaC", nil, "avc1.1 v.ts.m3u8?a=b", "fLaC")
	f("avc1.1", []string{"fLaC"}, "avc1.1 v.ts.m3u8?a=b", "fLaC")
	f("avc1.1", []string{"mp4a.6B"}, "mp4a.6B.ts.m3u8 avc1.1,mp4a.40.34 mp4a.6b v.ts.m3u8?a=b", "")
	f("hvc1.1", []string{"mp4a.A9,ac-3", "ac-3"}, "ac-3.ts.m3u8 hvc1.1,ac-3 ac-3 v.ts.m3u8?a=b", "mp4a.A9")
	f("av01.0,Opus", nil, "", "")
}

func TestSegmentNames(t *testing.T) {
	for _, want := range []Segment{
		{"weir_ab_video_init3.mp4", "weir_ab_video_seg17.m4s", 1},
		{"weir_past_main_audio_i99.mp4", "weir_past_main_audio_s5-40.m4s", 1},
		{"film_0_ab_all_init.mp4", "film_0_ab_all_3_900.m4s", 1},
	} {
		name, hasQuery := strings.CutSuffix(segmentURI(want.init+"?a_b.c", want.media+"?a_b.c", 17), "?a_b.c")
		if got, _ := ParseSegment(name); got != want || !hasQuery || playlist.Of(name) != playlist.Segment {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}

func FuzzParseSegment(f *testing.F) {
	f.Add("weir_ab_map3.seg17.1.ts")
	f.Fuzz(func(t *testing.T, name string) {
		if s, ok := ParseSegment(name); ok && (IsSegment(s.init) || IsSegment(s.media) || s.counter > 15) {
			t.Errorf("%q is made of %v", name, s)
		}
	})
}

func TestNegativeCompositionOffsets(t *testing.T) {
	var all []media.Frame
	for dts, pts := range []time.Duration{0, 3, 1, 2, 4} {
		all = append(all, media.Frame{DTS: time.Duration(dts) * time.Second, PTS: pts * time.Second})
	}
	prepareFrames(new(media.VideoTrack(media.H264)), all)
	for i, f := range all {
		if f.DTS > f.PTS || i > 0 && f.DTS <= all[i-1].DTS {
			t.Errorf("frame %d has DTS %v and PTS %v", i, f.DTS, f.PTS)
		}
	}
}
