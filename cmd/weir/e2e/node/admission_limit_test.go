package node

import (
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"weir/proxy/proxytest"
)

// TestGateExactly has a thousand viewers come to a whole edge at once that has a
// hundred places, and then 200. Those who got in leave by TEARDOWN and by closing.
func TestGateExactly(t *testing.T) {
	t.Parallel()
	const places = 100
	g := guard(t, "", "-admission.viewers", fmt.Sprint(places), "-front.idle", "1h", "-front.first-byte", "1h") // however slow the machine is
	url := g.feeds(t)
	for _, viewers := range []int64{1000, 200} {
		var in, out atomic.Int64
		var came, left sync.WaitGroup
		leave := make(chan struct{})
		for n := range viewers {
			c := g.talk(t)
			came.Add(1)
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
				came.Done()
				<-leave
				if res != nil && res.Code == 200 && n%2 == 0 {
					c.Try("TEARDOWN", url, "Session", res.Header.Get("Session"))
				}
				c.Conn.Close()
			})
		}
		came.Wait()
		if in.Load() != places || out.Load() != viewers-places {
			t.Errorf("%d in, %d refused, want %d and %d", in.Load(), out.Load(), places, viewers-places)
		}
		if n := g.taken(t); n != places {
			t.Errorf("%d places taken by %d viewers, want %d", n, viewers, places)
		}
		close(leave)
		left.Wait()
		proxytest.WaitFor(t, "all places are free", func() bool { return g.taken(t) == 0 })
	}
}

// TestGateSilent: the place of a viewer who says nothing more is free again.
func TestGateSilent(t *testing.T) {
	t.Parallel()
	g := guard(t, "", "-admission.viewers=1", "-front.idle", "1s")
	url := g.feeds(t)
	proxytest.WaitFor(t, "a place", func() bool { // a slow machine may be silent, too
		res := g.talk(t).Try("SETUP", url+"/trackID=0", "Transport", proxytest.OverTCP)
		return res != nil && res.Code == 200
	})
	proxytest.WaitFor(t, "the place is free", func() bool { return g.taken(t) == 0 })
}

// feeds returns the URL of a live stream when there is one.
func (g *guarded) feeds(t testing.TB) (url string) {
	t.Helper()
	url = "rtsp://" + g.rtsp + "/a/cam"
	proxytest.WaitFor(t, "a live stream", func() bool {
		res := g.talk(t).Try("DESCRIBE", url)
		return res != nil && res.Code == 200
	})
	return url
}

// taken is how many places are.
func (g *guarded) taken(t testing.TB) int {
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
