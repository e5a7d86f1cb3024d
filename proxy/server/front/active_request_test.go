package front

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// End releases a handler that is blocked in a write, even with a deadline an hour away.
func TestEndUnblocksWrite(t *testing.T) {
	t.Parallel()
	configure, clientTLS := tlsFixture(t)
	f := func(name string, request func(d *testFront)) {
		t.Helper()
		ended := make(chan error, 1)
		d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
			over, leave := context.WithCancel(context.Background())
			defer leave()
			go endRepeatedly(over, proxy.StopperFrom(r.Context()))
			ended <- writeForever(w, time.Hour)
		}}, configure)
		request(d)
		select {
		case <-ended:
		case <-time.After(proxytest.Timeout):
			t.Errorf("%s: the handler still writes", name)
		}
	}
	f("HTTP/1.1", func(d *testFront) { d.sendHTTP(t, get) })
	f("HTTP/1.1 under TLS", func(d *testFront) { d.client(t, tlsDialer(d.dialHTTPS, clientTLS)).send(get) })
	f("HTTP/2", func(d *testFront) {
		// End may come before the header
		if res, err := d.http2Client(t, clientTLS).Get("https://edge/cam"); err == nil {
			t.Cleanup(func() { res.Body.Close() })
		}
	})
}

// endRepeatedly calls End until ctx is done, as admission control does, because the handler may set a new deadline.
func endRepeatedly(ctx context.Context, s proxy.Stopper) {
	for ctx.Err() == nil {
		advanceClock(10 * time.Millisecond)
		s.End()
	}
}

// An ended response is aborted, even if its handler returns normally.
func TestEndAbortsResponse(t *testing.T) {
	d := startFront(t, fakeHandler{http: func(_ http.ResponseWriter, r *http.Request) {
		proxy.StopperFrom(r.Context()).End()
		<-r.Context().Done()
	}})
	if got := d.sendHTTP(t, get).readUntilClosed(); got != "" {
		t.Errorf("the viewer got %q, want nothing", got)
	}
}

func TestEndClosesRTSPConnection(t *testing.T) {
	d := startFront(t, fakeHandler{rtsp: func(ctx context.Context, _ *proxy.RTSPConn) {
		proxy.StopperFrom(ctx).End()
		<-ctx.Done()
	}})
	d.sendRTSP(t, describe).readUntilClosed()
}

func TestEndAbortsFastPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		requested := make(chan proxy.Stopper, 1)
		hit := func(p *proxy.FastRequest) *proxy.FastResponse {
			requested <- p.Served
			return &proxy.FastResponse{
				Header: []byte("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n"), Body: net.Buffers{[]byte("media")},
				Done: func(int64) {},
			}
		}
		d := startFrontOnPipes(t, fakeHandler{}, withHandler(hitterFunc{fakeHandler{t: t, http: serveOK}, hit}))
		c := d.sendHTTP(t, get)
		c.readHTTP()
		synctest.Wait()
		c.send(get)
		(<-requested).End()
		if synctest.Wait(); d.http.open.Load() != 0 {
			t.Error("the connection is still open")
		}
	})
}
