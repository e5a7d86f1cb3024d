package rtsp

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// Viewers seek, pause and disconnect at random while the origin keeps failing and recovering. No slot, channel or
// goroutine is left afterward.
func TestVODViewersLeakNothing(t *testing.T) {
	for _, mode := range []string{"", "#mode=near,every=10s"} {
		synctest.Test(t, func(t *testing.T) {
			c := newVODFixture(t, mode)
			c.churn(t, func() { c.locked(func() { c.isOriginDown = !c.isOriginDown }) })
		})
	}
}

// The same churn on a recording also leaves no session at its origin.
func TestRecordingViewersLeakNothing(t *testing.T) {
	for _, mode := range []string{"", "#mode=near,every=10s"} {
		synctest.Test(t, func(t *testing.T) {
			c, origin := newRecordingFixture(t, mode)
			var away atomic.Bool
			dial := c.streams.DialFunc
			c.streams.DialFunc = func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
				if away.Load() {
					return nil, &proxy.Refusal{Reason: proxy.OriginDown}
				}
				return dial(ctx, w)
			}
			c.churn(t, func() { away.Store(!away.Load()) })
			if n := origin.viewerCount(); n != 0 {
				t.Errorf("the origin still has %d sessions", n)
			}
		})
	}
}

// churn runs 30 viewers that seek at random, and calls change every 5 s. It then checks that all slots and feeds are
// released.
func (c *vodFixture) churn(t *testing.T, change func()) {
	var viewers sync.WaitGroup
	for n := range 30 {
		p := c.newPlayer(t, []string{"", "GStreamer/1.22.0"}[n%2])
		end := c.endLastConn
		go io.Copy(io.Discard, p.Conn) //nolint:errcheck // until the connection closes
		viewers.Go(func() { seekRandomly(p, end, rand.New(rand.NewPCG(2, uint64(n)))) })
	}
	for range 10 {
		time.Sleep(5 * time.Second)
		change()
	}
	viewers.Wait()
	time.Sleep(time.Minute)
	synctest.Wait()
	if n := c.cfg.Gate.(*proxytest.FakeAdmitter).Count(); n.Closes != n.Admits || n.Admits != 30 {
		t.Errorf("%d of %d viewers have released their slot", n.Closes, n.Admits)
	}
	if st := c.cfg.Feeds.Status(); st.Viewers != 0 || len(st.Feeds) != 0 {
		t.Errorf("%d viewers are left, with the feeds %+v", st.Viewers, st.Feeds)
	}
}

// seekRandomly sends random PLAY and PAUSE requests. It ends with a TEARDOWN, an expired session, or just a close.
func seekRandomly(p *vodPlayer, end func(), random *rand.Rand) {
	send := func(method, npt string) {
		p.CSeq++
		req := wire.Request{Method: method, URL: p.URL}
		req.Header.Add("CSeq", fmt.Sprint(p.CSeq))
		req.Header.Add("Session", p.Session)
		if npt != "" {
			req.Header.Add("Range", npt)
		}
		p.Conn.Write(req.Append(nil)) //nolint:errcheck // the session may have expired
	}
	for range 20 {
		switch random.IntN(5) {
		case 0:
			send("PAUSE", "")
		case 1:
			send("PLAY", "")
		default:
			send("PLAY", fmt.Sprintf("npt=%.3f-", 60*random.Float64()))
		}
		time.Sleep(time.Duration(random.Int64N(int64(3 * time.Second >> random.IntN(12)))))
	}
	switch random.IntN(3) {
	case 0:
		send("TEARDOWN", "")
	case 1:
		end()
	}
	p.Conn.Close()
}
