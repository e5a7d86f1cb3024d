package pull

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
)

// A silent source is left for another one, and sooner if it is believed to be dead.
func TestStallThreshold(t *testing.T) {
	start := time.Unix(1000, 0)
	last := start.Add(4 * time.Second)
	for gone, want := range map[bool]time.Duration{false: time.Second, true: 200 * time.Millisecond} {
		p := newTestSupervisor(&fakeOrigins{gone: gone})
		for at := start; at.Before(last); {
			at = at.Add(40 * time.Millisecond)
			p.stall.Observe(at)
		}
		conn := &connection{link: &proxy.Link{Origin: "a"}, sup: p, hasAlternative: func() bool { return true }}
		if conn.checkStall(start, last.Add(want)) != nil || !errors.Is(conn.checkStall(start, last.Add(want+time.Millisecond)), errStalled) {
			t.Errorf("believed to be dead %v: left after another time than %v", gone, want)
		}
	}
}

// An origin that is about to go is left for another one, and not held for broken.
func TestLeavesDrainingOrigin(t *testing.T) {
	f := func(what string, other bool, trigger func(o *fakeOrigin, leave chan struct{}), want error) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			o.sdp = sdpHead + sdpH264
			p := o.supervisor()
			leave := make(chan struct{})
			p.feed.Upstream = &fakeOrigins{Upstream: &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
				l, err := o.dial(ctx, w)
				l.Leave = leave
				return l, err
			}}, hasOther: other}
			conn, err := p.describe(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			in := flow.NewPool(0, 0).New(conn.sdp)
			if err := errors.Join(conn.setUp(t.Context()), conn.play(t.Context(), in)); err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(time.Second, func() { trigger(o, leave) })
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			if err := conn.watch(ctx); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", what, err, want)
			}
			conn.close()
			in.End(time.Now())
			o.close()
		})
	}
	redirect := func(o *fakeOrigin, _ chan struct{}) {
		o.mu.Lock()
		defer o.mu.Unlock()
		io.WriteString(o.conns[0], "REDIRECT rtsp://origin/cam RTSP/1.0\r\nCSeq: 1\r\nLocation: rtsp://other/cam\r\n\r\n") //nolint:errcheck // seen by what follows
	}
	busy := func(o *fakeOrigin, _ chan struct{}) {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.codes["OPTIONS"], o.codes["GET_PARAMETER"] = 503, 503
	}
	f("drains", false, func(_ *fakeOrigin, leave chan struct{}) { close(leave) }, live.ErrOriginDraining)
	f("REDIRECT", true, redirect, live.ErrOriginDraining)
	f("503 to a keep-alive", true, busy, live.ErrOriginDraining)
	f("503, and nobody else is there", false, busy, context.DeadlineExceeded)
}

// elsewhere knows whether there is another origin.
type fakeOrigins struct {
	proxy.Upstream
	proxy.NoOrigins
	hasOther, gone bool
}

func (e *fakeOrigins) Gone(string) bool { return e.gone }

func (e *fakeOrigins) Others(string, ...string) bool { return e.hasOther }
