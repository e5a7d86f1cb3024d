package manifest

import (
	"strings"
	"testing"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

func TestTSVariantsContainTheDefaultAudio(t *testing.T) {
	// Each rendition is LANGUAGE/CODEC. The entries are those of renditions, and then of variants.
	f := func(variant, renditions, wantEntries, wantOmitted string) {
		t.Helper()
		var p Multivariant
		if video, audio, isMuxed := strings.Cut(variant, ","); video != "" {
			v := newTrack("v", media.Video, video)
			if isMuxed {
				v.Init = mp4.JoinInits(v.Init, newTrack("", media.Audio, audio).Init)
			}
			p.Variants = []Variant{{Track: v}}
		}
		for name := range strings.FieldsSeq(renditions) {
			language, codec, _ := strings.Cut(name, "/")
			r := newTrack(name, media.Audio, strings.Replace(codec, "aac", "mp4a.40.2", 1))
			r.Language = language
			p.Renditions = append(p.Renditions, r)
		}
		join := func(_ int, audio *Track) string { return "v+" + audio.URI }
		text, omitted := p.AppendTS(nil, join, func(uri string) string { return "@" + uri })
		requireMatches(t, text, `LANGUAGE="(..)"[^@\n]*(@[^"]*)?|CODECS="([^"]*)".*\n(.*)`, wantEntries)
		if got := strings.Join(omitted, " "); got != wantOmitted {
			t.Errorf("%q is omitted, want %q", got, wantOmitted)
		}
	}
	f("avc1,mp4a.40.2", "", "avc1,mp4a.40.2@v", "")
	f("avc1,fLaC", "", "avc1@v", "fLaC")
	f("av01,Opus", "", "", "av01")
	f("avc1", "en/fLaC", "avc1@v", "fLaC")
	f("avc1", "en/mp4a.6B", "avc1,mp4a.40.34@v+en/mp4a.6B", "")
	f("avc1", "en/Opus en/aac", "avc1,mp4a.40.2@v+en/aac", "")
	f("", "en/fLaC en/aac", "mp4a.40.2@en/aac", "")
	f("hvc1", "en/mp4a.A9 de/ac-3", "hvc1,ac-3@v+de/ac-3", "mp4a.A9")
	f("avc1", "en/fLaC de/aac en/aac", "de@de/aac en avc1,mp4a.40.2@v+en/aac", "")
	f("avc1", "en/ac-3 en/aac", "en en@en/ac-3 avc1,mp4a.40.2@v+en/aac avc1,mp4a.40.2,ac-3@v+en/aac", "")
}
