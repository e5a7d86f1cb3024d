package splitter_test

import (
	"errors"
	"flag"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/passthrough"
	"weir/proxy"
	"weir/proxy/front"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/rtspclient"
	"weir/splitter"
)

// clock is the live stream of package origintest.
const clockPath = "/live/clock"

// An edge is a splitter behind a real front, in front of real origins.
type edge struct {
	*splitter.Splitter
	url      string // rtsp://host:port
	httpAddr string // host:port, of a peer
	reg      *prometheus.Registry

	stopSplitter, stopFront func() // at the end of the test, the front first, or before
}

// edgeOptions are what most tests want: nobody is given up for being slow.
func edgeOptions() splitter.Options {
	const long = 10 * proxytest.Timeout
	return splitter.Options{UDP: "127.0.0.1:0", Linger: long, Wait: long, Lag: long, Timeout: long, Transport: "tcp", Start: "instant", Ignore: "token"}
}

// newEdge runs an edge until the test ends.
func startEdge(t testing.TB, o splitter.Options, up proxy.Upstream) *edge {
	t.Helper()
	return startEdgeWithGate(t, o, up, proxy.Open)
}

func startEdgeWithGate(t testing.TB, o splitter.Options, up proxy.Upstream, gate proxy.Admitter) *edge {
	t.Helper()
	e := startSplitter(t, o, up, gate, proxy.Alone)
	f, stop := edgetest.Front(t, front.Options{}, e.Splitter, gate)
	e.url, e.stopFront = "rtsp://"+f.RTSPAddr().String(), stop
	return e
}

// newSplitter runs an edge that has no front yet.
func startSplitter(t testing.TB, o splitter.Options, up proxy.Upstream, gate proxy.Admitter, peers proxy.Peers) *edge {
	t.Helper()
	e := newUnstartedEdge(t, o, proxy.Env{Next: &proxytest.NextHandler{}, Upstream: up, Gate: gate, Peers: peers})
	extendTimeouts(e.Splitter, o)
	e.stopSplitter = proxytest.Background(t, e.Splitter.Run)
	return e
}

// idleEdge makes an edge that does not run yet. It gives it a log and metrics.
func newUnstartedEdge(t testing.TB, o splitter.Options, env proxy.Env) *edge {
	t.Helper()
	e := &edge{reg: prometheus.NewRegistry()}
	env.Log, env.Metrics = proxytest.Logger(t), e.reg
	var err error
	e.Splitter, err = splitter.New(o, env)
	proxytest.Must(t, err)
	return e
}

// unhurried has a splitter wait for other edges, and for viewers who are about to join, as long as tests do.
func extendTimeouts(s *splitter.Splitter, o splitter.Options) {
	s.SetPeerTimeout(proxytest.Timeout)
	if o.Linger >= proxytest.Timeout { // else the test is about the end of a feed
		s.SetJoinGrace(proxytest.Timeout)
	}
}

// balancer is the real upstream of these origins.
func newBalancer(t testing.TB, urls ...string) *passthrough.Balancer {
	t.Helper()
	fs := flag.NewFlagSet("", flag.PanicOnError)
	o := passthrough.OriginFlags(fs)
	for _, u := range urls {
		name := "origin"
		if strings.HasPrefix(u, "/") { // /path=URL
			name = "splitter.source"
		}
		if err := fs.Set(name, u); err != nil {
			t.Fatal(err)
		}
	}
	o.Timeout = proxytest.Timeout // for a dial, on a busy machine
	return passthrough.NewBalancer(*o, prometheus.NewRegistry(), proxytest.Logger(t))
}

// crowd opens n viewers at once.
func openViewers(t testing.TB, n int, url, transport string) []*edgetest.Watcher {
	t.Helper()
	ws := make([]*edgetest.Watcher, n)
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range ws {
		wg.Go(func() { ws[i], errs[i] = edgetest.Open(rtspclient.Options{URL: url, Transport: transport}) })
	}
	wg.Wait()
	for _, w := range ws {
		if w != nil {
			t.Cleanup(w.Leave)
		}
	}
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	return ws
}

// more waits until each of ws has received n more packets on a track.
func waitPackets(t testing.TB, track, n int, ws ...*edgetest.Watcher) {
	t.Helper()
	edgetest.WaitForPackets(t, ws, track, n)
}

// ask sends raw requests on a connection of its own and returns the answers, in
// text, until the connection closes or n have come.
func sendRaw(t testing.TB, e *edge, n int, requests ...string) []string {
	t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(e.url, "rtsp://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck
	io.WriteString(c, strings.Join(requests, ""))    //nolint:errcheck
	return readResponses(c, n)
}

// feed is what the status says of a path; nil if there is none.
func (e *edge) feedStatus(path string) *splitter.FeedStatus {
	for _, f := range e.Status().(splitter.Status).Feeds {
		if f.Path == path {
			return &f
		}
	}
	return nil
}
