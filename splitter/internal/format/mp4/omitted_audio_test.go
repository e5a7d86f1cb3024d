package mp4

import (
	"os"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/mpegts"
)

// The MIME type names the audio codec that was left out, so that the player page can explain the silence.
func TestTypeNamesOmittedAudio(t *testing.T) {
	file, err := os.ReadFile("../../../../proxy/server/origintest/clip.ts")
	proxytest.Must(t, err)
	r := &cliptest.DemuxSink{}
	proxytest.Must(t, mpegts.NewDemuxer(r).Demux(file))
	f := func(encoding, want string) {
		t.Helper()
		r.Next, r.Media[1].Encoding = 0, encoding
		p, err := newFed(&r.Clip, r.Media)
		proxytest.Must(t, err)
		for p.Work(1000) {
		}
		if got := p.Newest().Head.Type; !strings.HasPrefix(got, `video/mp4; codecs="avc1.`) ||
			!strings.HasSuffix(got, want) {
			t.Errorf("%s: %s, want %s at the end", encoding, got, want)
		}
	}
	f("MPEG4-GENERIC", `, mp4a.40.2"`)
	f("AC3", `; unheard="AC-3"`)
	f("MPA", `; unheard="MPEG audio"`)
}
