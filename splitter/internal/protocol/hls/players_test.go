package hls

import (
	"strings"
	"testing"

	"weir/proxy"
)

func TestPlayerKeepsLittleOfItsRequest(t *testing.T) {
	long := strings.Repeat("x", 60<<10)
	one, other := &proxy.Viewer{UserAgent: long + "1", Cookie: long}, &proxy.Viewer{UserAgent: long + "2"}
	var players playerSet
	p := &player{viewer: one}
	players.add(p)
	if kept := len(p.viewer.UserAgent) + len(p.viewer.Cookie); kept != maxUserAgent {
		t.Errorf("%d bytes of the header are kept", kept)
	}
	if players.begin(one) != p || players.begin(other) != nil {
		t.Error("players are not distinguished by their whole User-Agent")
	}
}
