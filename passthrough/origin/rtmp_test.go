package origin

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// listenUpTo returns the address of a server that keeps its first connections open, and closes all later ones.
func listenUpTo(t *testing.T, limit int32) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	t.Cleanup(func() { l.Close() })
	var accepted atomic.Int32
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			isKept := accepted.Add(1) <= limit
			go func() {
				defer c.Close()
				if isKept {
					io.Copy(io.Discard, c) //nolint:errcheck // the client has left
				}
			}()
		}
	}()
	return l.Addr().String()
}

func TestRTMPOriginIsFullWhileItServesSessions(t *testing.T) {
	b := balancer(t, "-origin", "rtmp://"+listenUpTo(t, 1), "-origin.fall=1", "-origin.health-interval=1h")
	encoder := dial(t, b, proxy.DialRequest{Path: "/live/key", Publish: true})
	encoder.ObserveMedia(time.Now().Add(time.Hour))
	b.monitor.probe(t.Context(), b.table.all()[0])
	if s := status(b)[0]; s.State != health.Up || !s.Full || len(s.Streams) > 0 {
		t.Errorf("got %+v, want an origin that is up and full, and lists no stream key", s)
	}
	encoder.Close()
	b.monitor.probe(t.Context(), b.table.all()[0])
	if s := status(b)[0]; s.State != health.Down {
		t.Errorf("without sessions, the origin is %s", s.State)
	}
}

func TestStreamsThatMaxAdmitsCanBeWatched(t *testing.T) {
	addr := listenUpTo(t, 100)
	b := balancer(t, "-origin", "rtmp://"+addr+"#max=1")
	once := func(w proxy.DialRequest) {
		t.Helper()
		dial(t, b, w)
		_, err := b.DialRTSP(t.Context(), w)
		wantRefusal(t, err, proxy.Full, retryAfter)
	}
	isThere := func(origin string) bool { return origin == addr }
	once(proxy.DialRequest{Path: "/live/key", Publish: true})
	once(proxy.DialRequest{Path: "/live/renamed", AnySource: true})
	once(proxy.DialRequest{Path: "/live/of-another-edge", AnySource: true, Prefer: isThere})
	b.UpdateSharedDrains(map[string]bool{addr: true})
	once(proxy.DialRequest{Path: "/live/could-not-move", AnySource: true, Prefer: isThere})
}
