package vod

import (
	"strings"
	"testing"

	"weir/splitter/internal/media"
	"weir/splitter/internal/vod/asset/index"
)

func TestSegmentKeepsItsSidecar(t *testing.T) {
	d := newTestFolder(t, "/vod/*=DIR/*.mp4")
	v := viewer{t, d.Library, "/vod/movie"}
	d.write("movie.mp4", testMedia(t)["progressive.mp4"])
	d.write("movie.en.srt", srt("First"))
	name := mediaURI.FindAllString(v.get("film_0_text-en.m3u8"), -1)[1]
	d.write("movie-en.srt", srt("Added"))
	v.expectCues("text-en", " | 5.0-6.0 Added | ")
	v.expect(name, "First")
	v.expect(strings.Replace(name, index.TextRevision+"_1.vtt", "_1.vtt", 1), "First") // of an earlier release
}

func TestFormerKeysIgnoreTitles(t *testing.T) {
	track := func(key, title string) rendition {
		r := rendition{Alternate: &index.Alternate{Revision: index.TextRevision}, key: key}
		r.Kind = media.Text
		r.SetTitle(title, false)
		return r
	}
	all := []rendition{track("text-forced-subtitle", "Signs"), track("text", "")}
	for i, former := range []string{"text", "text-2"} {
		if got := currentKey(all, segmentName{key: former}); got != all[i].key {
			t.Errorf("%s leads to %s", former, got)
		}
	}
}
