package playlist

import (
	"fmt"
	"strings"
	"testing"
)

func TestParserSharesResultsForIdenticalBytes(t *testing.T) {
	var p Parser
	text := []byte("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\na.ts\n")
	first, _ := p.ReadHLS(text)
	if again, _ := p.ReadHLS([]byte(string(text))); first == nil || again != first {
		t.Errorf("the playlist is parsed as %p, and then as %p", first, again)
	}
	if _, err := p.ReadMPD(text); err == nil {
		t.Error("the playlist is taken for an MPD")
	}
	copy(text[len(text)-len("b.ts\n"):], "b") // the caller reuses its buffer
	if next, _ := p.ReadHLS(text); next.Segments[0].URI != "b.ts" || first.Segments[0].URI != "a.ts" {
		t.Errorf("the versions list %v and %v", first.Segments, next.Segments)
	}
	mpd := []byte(`<MPD type="dynamic"><Period/></MPD>`)
	d, _ := p.ReadMPD(mpd)
	if again, _ := p.ReadMPD(mpd); d == nil || again != d {
		t.Errorf("the MPD is parsed as %p, and then as %p", d, again)
	}
	if _, err := p.ReadHLS(mpd); err == nil {
		t.Error("the MPD is taken for a playlist")
	}
}

func TestParserIsBounded(t *testing.T) {
	var p Parser
	for _, size := range []int{1, MaxSize / 3} {
		for n := range 2 * maxRecent {
			p.ReadHLS(fmt.Appendf(nil, "#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:%d\n#%s\n", n, strings.Repeat("a", size)))
		}
		held := 0
		for _, known := range p.recent {
			held += len(known.text)
		}
		if n := len(p.recent); n == 0 || n > maxRecent || held > MaxSize {
			t.Errorf("%d texts have %d bytes", n, held)
		}
	}
}
