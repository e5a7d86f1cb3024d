package admission

import (
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// Ten viewers come before the bit rate of their stream is known.
func TestFirstKnownRateAppliesToEarlierViewers(t *testing.T) {
	for path, want := range map[string]int{"/event": 20, "/other": 25} {
		g, admitted := newTestGate(t, "-admission.bandwidth=90Mbit/s"), 0
		for i := range 66 {
			v, rate := proxytest.NewViewer("rtmp", "/event", i), proxy.BitRate(4e6)
			if i < 10 {
				v.Path, rate = path, 0
			}
			ticket, err := g.admit(v)
			if err == nil && ticket.Declare(rate) == nil {
				admitted++
			}
		}
		if admitted != want {
			t.Errorf("the first viewers watch %s: %d are admitted, want %d", path, admitted, want)
		}
	}
}

func TestViewerPlaysAfterItsFirstSegment(t *testing.T) {
	g := newTestGate(t)
	f := func(path string, fails, want bool) {
		t.Helper()
		v := proxytest.NewViewer("http", path, 1)
		ticket, err := g.admit(v)
		proxytest.Must(t, err)
		if fails {
			ticket.Failed()
		}
		ticket.Close()
		if _, got := g.PlayingSince(v); got != want {
			t.Errorf("after %s: %v, want %v", path, got, want)
		}
	}
	f("/a/v.m3u8", false, false)
	f("/a/1.ts", true, false)
	f("/a/v.m3u8", false, false)
	f("/a/1.ts", false, true)
	f("/a/v.m3u8", true, true)
	f("/b/movie.mp4", false, true)
}
