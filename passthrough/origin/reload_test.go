package origin

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// isLeaving reports whether a link has been signaled to move to another origin.
func isLeaving(l *proxy.Link) bool {
	select {
	case <-l.Leave:
		return true
	default:
		return false
	}
}

// advanceHandover runs the handover of removed origins as if d had passed.
func advanceHandover(b *Balancer, d time.Duration) {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	b.table.handOverRetired(time.Now())
	b.table.handOverRetired(time.Now().Add(d))
}

// Added origins are used at once, removed ones get no new sessions, and the others keep theirs.
func TestConfigureOrigins(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	z, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin=rtsp://"+a)
	first := dial(t, b, proxy.DialRequest{Path: "/cam"})
	proxytest.Must(t, b.Configure(parse(t, "-origin=rtsp://"+a+"#weight=2", "-origin=rtsp://"+z)))
	if all := status(b); len(all) != 2 || all[0].Sessions != 1 {
		t.Errorf("with another weight and another origin: %+v", all)
	}
	if got := dialCounts(t, b, 40); got[a] == 0 || got[z] == 0 {
		t.Errorf("chosen of two: %v", got)
	}
	proxytest.Must(t, b.Configure(parse(t, "-origin=rtsp://"+z)))
	if got := dialCounts(t, b, 10); got[z] != 10 {
		t.Errorf("chosen after %s was removed: %v", a, got)
	}
	if isLeaving(first) {
		t.Error("the session of a removed origin leaves before its turn")
	}
	if advanceHandover(b, time.Minute); !isLeaving(first) {
		t.Error("the session of a removed origin is not handed over")
	}
}

// Sessions stay on a removed origin if there is no other.
func TestConfigureLastOrigin(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin=rtsp://"+a)
	l := dial(t, b, proxy.DialRequest{Path: "/cam"})
	proxytest.Must(t, b.Configure(parse(t)))
	_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/cam"})
	wantRefusal(t, err, proxy.NoOrigin, 0)
	advanceHandover(b, time.Minute)
	l.Fail(errors.New("silent")) // reporting a failure of a removed origin is still safe
	if isLeaving(l) {
		t.Error("signaled to leave without another origin")
	}
}

func TestConfigureSources(t *testing.T) {
	door, _ := proxytest.Listen(t, "127.0.0.1")
	gate, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin=rtsp://"+gate, "-source=/door=rtsp://"+door)
	l := dial(t, b, proxy.DialRequest{Path: "/door"})
	proxytest.Must(t, b.Configure(parse(t, "-origin=rtsp://"+gate)))
	if advanceHandover(b, time.Minute); b.Source("/door") || isLeaving(l) {
		t.Error("a removed source is there, or its session is to go to an origin that may have another stream")
	}
	proxytest.Must(t, b.Configure(parse(t, "-origin=rtsp://"+gate, "-source=/door=rtsp://"+gate+"#always")))
	if got := dial(t, b, proxy.DialRequest{Path: "/door"}).Origin; got != gate || len(b.Always()) != 1 {
		t.Errorf("the source is %s, always: %v", got, b.Always())
	}
	if advanceHandover(b, time.Minute); !isLeaving(l) {
		t.Error("the session of a replaced source stays")
	}
	if err := b.Configure(parse(t, "-source=/door=ftp://"+gate)); err == nil || !b.Source("/door") {
		t.Errorf("a mistake changes the sources: %v", err)
	}
}

func BenchmarkConfigure(b *testing.B) {
	sources := func(n int) (args []string) {
		for i := range n {
			args = append(args, fmt.Sprintf("-source=/cam/%d=rtsp://10.0.%d.%d/stream", i, i/250, i%250+1))
		}
		return args
	}
	few, many := parse(b, sources(1)...), parse(b, sources(1000)...)
	balancer := balancer(b, sources(1)...)
	b.Run("sources=1000", func(b *testing.B) {
		for b.Loop() {
			proxytest.Must(b, balancer.Configure(many))
			proxytest.Must(b, balancer.Configure(few))
		}
	})
}

func TestConfigureDoesNotRereadUnchangedOrigins(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	ca := proxytest.File(t, "ca", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	origin := "-origin=" + server.URL + "#ca=" + ca
	b, next := balancer(t, origin), parse(t, origin, "-source=/cam=rtsp://127.0.0.1:1")
	proxytest.Must(t, os.Remove(ca))
	if err := b.Configure(next); err != nil || len(status(b)) != 2 {
		t.Errorf("%v, with the origins %+v", err, status(b))
	}
}

func TestLinkDistinguishesDrainFromRemoval(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	z, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin=rtsp://"+a)
	l := dial(t, b, proxy.DialRequest{Path: "/cam"})
	c := l.Conn.(*originConn)
	proxytest.Must(t, b.Configure(parse(t, "-origin=rtsp://"+a+"#weight=2", "-origin=rtsp://"+z)))
	if c.CancelHandover() != nil {
		t.Error("canceled a handover that the balancer has not begun")
	}
	b.table.drain(a, true, time.Now())
	b.table.handOver(time.Now())
	b.table.handOver(time.Now().Add(time.Minute))
	if !isLeaving(l) || c.IsOriginRemoved() || c.CancelHandover() != nil {
		t.Error("the link does not report a drain")
	}
	b.table.drain(a, false, time.Now())
	l.Leave = c.CancelHandover()
	if l.Leave == nil || isLeaving(l) {
		t.Error("the handover outlasts the drain")
	}
	proxytest.Must(t, b.Configure(parse(t, "-origin=rtsp://"+z)))
	advanceHandover(b, time.Minute)
	if !isLeaving(l) || !c.IsOriginRemoved() || c.CancelHandover() != nil {
		t.Error("the link does not report a removal")
	}
}
