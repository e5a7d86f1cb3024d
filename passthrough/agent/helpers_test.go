package agent

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/passthrough/report"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// fakePeers is a cluster that records the last published report and counts the reports.
type fakePeers struct {
	proxy.Peers
	mu   sync.Mutex
	last report.Report
	ttl  time.Duration
	n    int
}

func newFakePeers() *fakePeers { return &fakePeers{Peers: proxy.Alone} }

func (e *fakePeers) Tell(topic string, b []byte, ttl time.Duration) {
	r, err := report.Parse(b)
	if topic != report.Topic || err != nil {
		panic(fmt.Sprintf("told %q %x: %v", topic, b, err))
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last, e.ttl, e.n = r, ttl, e.n+1
}

func (e *fakePeers) lastReport() (report.Report, time.Duration, int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.last, e.ttl, e.n
}

func (e *fakePeers) await(t testing.TB, what string, is func(report.Report) bool) {
	t.Helper()
	proxytest.WaitFor(t, what, func() bool { r, _, n := e.lastReport(); return n > 0 && is(r) })
}

// fastOptions returns options with short probe intervals.
func fastOptions() Options {
	return Options{Check: 20 * time.Millisecond, Rise: 2, Fall: 3, Timeout: proxytest.Timeout, Weight: 1}
}

func newTestAgent(t testing.TB, o Options, peers proxy.Peers) *Agent {
	t.Helper()
	a, err := New(o, peers, prometheus.NewRegistry(), proxytest.Logger(t))
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// runAgent runs an agent until the test ends.
func runAgent(t testing.TB, o Options, peers proxy.Peers) *Agent {
	t.Helper()
	a := newTestAgent(t, o, peers)
	proxytest.Background(t, a.Run)
	return a
}

// httpOrigin starts a test origin that serves HTTP as well as RTSP.
func httpOrigin(t testing.TB) *origintest.Origin {
	t.Helper()
	return edgetest.Origin(t, origintest.Options{HTTP: proxytest.Host() + ":0"})
}

func hostOf(url string) string { return url[strings.Index(url, "://")+3:] }

// newSilentServer starts a server that accepts connections and never responds. Its port lies outside the ephemeral
// range, because agents count by port and other tests listen on other addresses.
func newSilentServer(t testing.TB) net.Listener {
	t.Helper()
	var l net.Listener
	proxytest.WaitFor(t, "there is a port", func() (ok bool) {
		var err error
		l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", 20000+rand.N(12000)))
		return err == nil
	})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			defer c.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	return l
}
