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

// TestServedEnds: a handler whose viewer reads nothing is free once the gate has ended the answer, though the
// viewer had an hour to take it. The answer does not look whole.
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
		if res, err := d.http2Client(t, clientTLS).Get("https://edge/cam"); err == nil { // else it was ended before its header had come
			t.Cleanup(func() { res.Body.Close() })
		}
	})
}

// endSoon ends an answer again and again, as the gate does, until its handler is over: that may have set another deadline.
func endRepeatedly(ctx context.Context, s proxy.Stopper) {
	for ctx.Err() == nil {
		advanceClock(10 * time.Millisecond)
		s.End()
	}
}

// TestServedBreaksOff: what was ended breaks off, though its handler returned as if it were done.
func TestEndAbortsResponse(t *testing.T) {
	d := startFront(t, fakeHandler{http: func(_ http.ResponseWriter, r *http.Request) {
		proxy.StopperFrom(r.Context()).End()
		<-r.Context().Done()
	}})
	if got := d.sendHTTP(t, get).readUntilClosed(); got != "" {
		t.Errorf("the viewer got %q, want nothing", got)
	}
}

// TestServedRTSPEnds: over RTSP it is the connection that ends.
func TestEndClosesRTSPConnection(t *testing.T) {
	d := startFront(t, fakeHandler{rtsp: func(ctx context.Context, _ *proxy.RTSPConn) {
		proxy.StopperFrom(ctx).End()
		<-ctx.Done()
	}})
	d.sendRTSP(t, describe).readUntilClosed()
}

// TestQuickAnswerEnds: so does an answer that the front gives by itself, to a viewer who takes none of it.
func TestEndAbortsFastPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := make(chan proxy.Stopper, 1)
		hit := func(p *proxy.FastRequest) *proxy.FastResponse {
			asked <- p.Served
			return &proxy.FastResponse{Header: []byte("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n"), Body: net.Buffers{[]byte("media")}, Done: func(int64) {}}
		}
		d := startFrontOnPipes(t, fakeHandler{}, withHandler(hitterFunc{fakeHandler{t: t, http: serveOK}, hit}))
		c := d.sendHTTP(t, get)
		c.readHTTP()
		synctest.Wait()
		c.send(get)
		(<-asked).End()
		if synctest.Wait(); d.http.open.Load() != 0 {
			t.Error("the connection is still open")
		}
	})
}
