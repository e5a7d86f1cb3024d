//go:build e2e

package node

import (
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"weir/proxy/proxytest"
)

// 1000 viewers, and then 200, compete at once for 100 slots. Half of the admitted ones leave with TEARDOWN, and half
// just close.
func TestViewerLimitIsExact(t *testing.T) {
	t.Parallel()
	const slots = 100
	// no timeouts on a slow machine
	g := startSecuredEdge(t, "", "-admission.max-viewers", fmt.Sprint(slots), "-idle-timeout", "1h",
		"-request-timeout", "1h")
	url := g.waitForStream(t)
	for _, viewers := range []int64{1000, 200} {
		var in, out atomic.Int64
		var arrived, left sync.WaitGroup
		leave := make(chan struct{})
		for n := range viewers {
			c := g.dialRTSP(t)
			arrived.Add(1)
			left.Go(func() {
				res := c.Try("SETUP", url+"/trackID=0", "Transport", proxytest.OverTCP)
				switch {
				case res != nil && res.Code == 200:
					in.Add(1)
				case res != nil && res.Code == 453:
					out.Add(1)
				default:
					t.Errorf("SETUP: %+v", res)
				}
				arrived.Done()
				<-leave
				if res != nil && res.Code == 200 && n%2 == 0 {
					c.Try("TEARDOWN", url, "Session", res.Header.Get("Session"))
				}
				c.Conn.Close()
			})
		}
		arrived.Wait()
		if in.Load() != slots || out.Load() != viewers-slots {
			t.Errorf("%d in, %d refused, want %d and %d", in.Load(), out.Load(), slots, viewers-slots)
		}
		if n := g.slotsInUse(t); n != slots {
			t.Errorf("%d slots used by %d viewers, want %d", n, viewers, slots)
		}
		close(leave)
		left.Wait()
		proxytest.WaitFor(t, "all slots to be freed", func() bool { return g.slotsInUse(t) == 0 })
	}
}

func TestIdleViewerFreesSlot(t *testing.T) {
	t.Parallel()
	g := startSecuredEdge(t, "", "-admission.max-viewers=1", "-idle-timeout", "1s")
	url := g.waitForStream(t)
	proxytest.WaitFor(t, "a slot", func() bool { // on a slow machine, the 1 s idle timeout may hit the SETUP too
		res := g.dialRTSP(t).Try("SETUP", url+"/trackID=0", "Transport", proxytest.OverTCP)
		return res != nil && res.Code == 200
	})
	proxytest.WaitFor(t, "the slot to be freed", func() bool { return g.slotsInUse(t) == 0 })
}

// waitForStream waits until the edge can describe its live stream, and returns the URL.
func (g *securedEdge) waitForStream(t testing.TB) (url string) {
	t.Helper()
	url = "rtsp://" + g.rtsp + "/a/cam"
	proxytest.WaitFor(t, "a live stream", func() bool {
		res := g.dialRTSP(t).Try("DESCRIBE", url)
		return res != nil && res.Code == 200
	})
	return url
}

// slotsInUse returns the number of admitted viewers.
func (g *securedEdge) slotsInUse(t testing.TB) int {
	t.Helper()
	for _, p := range g.n.Parts {
		if p.Name == "admission" {
			b, err := json.Marshal(p.Part.Status())
			proxytest.Must(t, err)
			var s struct{ Viewers int }
			proxytest.Must(t, json.Unmarshal(b, &s))
			return s.Viewers
		}
	}
	return -1
}
