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
func TestServedEnds(t *testing.T) {
	t.Parallel()
	change, trust := underTLS(t)
	f := func(name string, ask func(d *door)) {
		t.Helper()
		ended := make(chan error, 1)
		d := open(t, ladder{http: func(w http.ResponseWriter, r *http.Request) {
			over, leave := context.WithCancel(context.Background())
			defer leave()
			go endSoon(over, proxy.StopperFrom(r.Context()))
			ended <- pour(w, time.Hour)
		}}, change)
		ask(d)
		select {
		case <-ended:
		case <-time.After(proxytest.Timeout):
			t.Errorf("%s: the handler still writes", name)
		}
	}
	f("HTTP/1.1", func(d *door) { d.viaHTTP(t, get) })
	f("HTTP/1.1 under TLS", func(d *door) { d.client(t, over(d.dialHTTPS, trust)).send(get) })
	f("HTTP/2", func(d *door) {
		if res, err := d.browser(t, trust).Get("https://edge/cam"); err == nil { // else it was ended before its header had come
			t.Cleanup(func() { res.Body.Close() })
		}
	})
}

// endSoon ends an answer again and again, as the gate does, until its handler is over: that may have set another deadline.
func endSoon(ctx context.Context, s proxy.Stopper) {
	for ctx.Err() == nil {
		pass(10 * time.Millisecond)
		s.End()
	}
}

// TestServedBreaksOff: what was ended breaks off, though its handler returned as if it were done.
func TestServedBreaksOff(t *testing.T) {
	d := open(t, ladder{http: func(_ http.ResponseWriter, r *http.Request) {
		proxy.StopperFrom(r.Context()).End()
		<-r.Context().Done()
	}})
	if got := d.viaHTTP(t, get).closed(); got != "" {
		t.Errorf("the viewer got %q, want nothing", got)
	}
}

// TestServedRTSPEnds: over RTSP it is the connection that ends.
func TestServedRTSPEnds(t *testing.T) {
	d := open(t, ladder{rtsp: func(ctx context.Context, _ *proxy.RTSPConn) {
		proxy.StopperFrom(ctx).End()
		<-ctx.Done()
	}})
	d.viaRTSP(t, describe).closed()
}

// TestQuickAnswerEnds: so does an answer that the front gives by itself, to a viewer who takes none of it.
func TestQuickAnswerEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := make(chan proxy.Stopper, 1)
		hit := func(p *proxy.FastRequest) *proxy.FastResponse {
			asked <- p.Served
			return &proxy.FastResponse{Header: []byte("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n"), Body: net.Buffers{[]byte("media")}, Done: func(int64) {}}
		}
		d := openPipes(t, ladder{}, handler(hitting{ladder{t: t, http: ok}, hit}))
		c := d.viaHTTP(t, get)
		c.response()
		synctest.Wait()
		c.send(get)
		(<-asked).End()
		if synctest.Wait(); d.http.open.Load() != 0 {
			t.Error("the connection is still open")
		}
	})
}
