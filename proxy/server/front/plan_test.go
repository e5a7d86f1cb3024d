package front

import (
	"testing"

	"weir/proxy"
)

// An eagerHandler has a hit for every request.
type eagerHandler struct{}

func (eagerHandler) Hit(*proxy.FastRequest) *proxy.FastResponse {
	return &proxy.FastResponse{Header: []byte("HTTP/1.1 204 No Content\r\n\r\n")}
}

func TestUnknownNeedIsNoHit(t *testing.T) {
	const unknown responseNeeds = 1 << 20
	for needs, wantsHit := range map[responseNeeds]bool{0: true, needsPublicURLs: true, unknown: false} {
		x := &exchange{viewer: &proxy.Viewer{}, needs: needs}
		if h := x.offerTo(eagerHandler{}); (h != nil) != wantsHit {
			t.Errorf("needs %b: hit %t", needs, h != nil)
		}
	}
}
