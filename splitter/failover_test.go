package splitter_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/rtspclient"
)

// When a feed's origin dies, its viewers continue from another origin on all tracks. pull.TestReconnectChoosesOrigin
// and pull.TestUnresponsiveOrigins check how soon.
func TestFailoverWhenOriginDies(t *testing.T) {
	t.Parallel()
	for _, transport := range []string{"tcp", "udp"} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			origins := []*origintest.Origin{
				edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{}),
			}
			e := startEdge(t, edgeOptions(), newBalancer(t, origins[0].URL(), origins[1].URL()))
			watchers := openViewers(t, 10, e.url+clockPath, transport)
			edgetest.WaitForPackets(t, watchers, 0, 30)
			in := 0
			if origins[1].Counts().Playing > 0 {
				in = 1
			}
			before := origins[1-in].Counts().Pulls
			origins[in].Die()
			proxytest.WaitFor(t, "a pull from the other origin", func() bool {
				return origins[1-in].Counts().Pulls > before && e.feedStatus(clockPath).State == "up"
			})
			edgetest.WaitForPackets(t, watchers, 0, 40)
			edgetest.WaitForPackets(t, watchers, 1, 10)
			if n, all := origins[1-in].Counts().Pulls, e.feedStatus(clockPath).Pulls; n > int(all) {
				t.Errorf("%d pulls at the other origin, but the feed counts %d", n, all)
			}
			for _, w := range watchers {
				if err := w.Err(); err != nil {
					t.Errorf("viewer ended: %v", err)
				}
				for track, rate := range []float64{90000, 48000} {
					checkContinuity(t, w.Received(track), rate, transport == "tcp")
				}
			}
		})
	}
}

// When an origin hangs without closing its connection, viewers continue from another one. An edge with no alternative
// keeps its connection and waits.
func TestFailoverWhenOriginStalls(t *testing.T) {
	t.Parallel()
	proxytest.Slow(t)
	origins := []*origintest.Origin{edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})}
	e := startEdge(t, edgeOptions(), newBalancer(t, origins[0].URL(), origins[1].URL()))
	watchers := openViewers(t, 5, e.url+clockPath, "tcp")
	edgetest.WaitForPackets(t, watchers, 0, 30)
	left, other := origins[0], origins[1]
	if other.Counts().Playing > 0 {
		left, other = other, left
	}
	alone := startEdge(t, edgeOptions(), newBalancer(t, left.URL()))
	waiting := edgetest.Watch(t, alone.url+clockPath, "tcp")
	waitPackets(t, 0, 100, waiting) // long enough to learn the usual gaps
	left.Mute(true)
	left.Stall(true)
	proxytest.WaitFor(t, "a pull from the other origin", func() bool { return other.Counts().Playing > 0 })
	edgetest.WaitForPackets(t, watchers, 0, 40)
	for _, w := range watchers {
		checkContinuity(t, w.Received(0), 90000, true)
		if err := w.Err(); err != nil {
			t.Errorf("viewer ended: %v", err)
		}
	}
	left.Mute(false)
	left.Stall(false)
	waitPackets(t, 0, 20, waiting)
	if f := alone.feedStatus(clockPath); f.Pulls != 1 {
		t.Errorf("the edge with one origin pulled %d times, want 1", f.Pulls)
	}
}

// An origin that accepts and closes connections, like a proxy without a backend, is skipped without an error for the
// viewer.
func TestFailoverWhenOriginHangsUp(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var dials atomic.Int64
	proxytest.Background(t, func(ctx context.Context) error {
		defer context.AfterFunc(ctx, func() { l.Close() })()
		for {
			c, err := l.Accept()
			if err != nil {
				return nil
			}
			dials.Add(1)
			c.Close()
		}
	})
	good := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.Linger = time.Millisecond
	e := startEdge(t, o, newBalancer(t, "rtsp://"+l.Addr().String(), good.URL()))
	for try := 0; dials.Load() == 0; try++ { // the balancer picks the first origin at random
		if try > 100 {
			t.Fatal("the failing origin is never tried")
		}
		w, err := edgetest.Open(rtspclient.Options{URL: e.url + clockPath})
		if err != nil {
			t.Fatalf("the viewer sees the failure: %v", err)
		}
		w.Leave()
		proxytest.WaitFor(t, "the end of the feed", func() bool { return good.Counts().Playing == 0 })
	}
}
