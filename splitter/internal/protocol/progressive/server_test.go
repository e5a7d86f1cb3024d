package progressive

import (
	"net/http"
	"testing"
)

func TestOtherEdgesTakeAllAudio(t *testing.T) {
	f := func(agent, via string, want bool) {
		t.Helper()
		r := &http.Request{Header: http.Header{"User-Agent": {agent}, "Via": {via}}}
		if got := len(lackedAudio(r)) == 0; got != want {
			t.Errorf("%q via %q: got %v, want %v", agent, via, got, want)
		}
	}
	f("Weir", "", true)
	f("Lavf/59.27.100", "1.1 weir-abcdefghij", true)
	f("Lavf/59.27.100", "", false)
	f("Lavf/59.27.100", "1.1 varnish", false)
}
