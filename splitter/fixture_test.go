package splitter_test

import (
	"context"
	"errors"
	"flag"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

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
	s.SetDrainTimeout(proxytest.Timeout)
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

// feed is what the status says of a path; nil if there is none.
func (e *edge) feedStatus(path string) *splitter.FeedStatus {
	for _, f := range e.Status().(splitter.Status).Feeds {
		if f.Path == path {
			return &f
		}
	}
	return nil
}

// newPeer runs an edge that others may ask.
func startPeer(t testing.TB, o splitter.Options, up proxy.Upstream, peers proxy.Peers) *edge {
	t.Helper()
	e := newUnstartedEdge(t, o, proxy.Env{Next: proxy.Refuse, Upstream: up, Gate: proxy.Open, Peers: peers})
	extendTimeouts(e.Splitter, o)
	e.stopSplitter = proxytest.Background(t, e.Splitter.Run)
	f, stop := edgetest.PeerFront(t, e.Splitter)
	e.url, e.httpAddr, e.stopFront = "rtsp://"+f.RTSPAddr().String(), f.HTTPAddr().String(), stop
	return e
}

// host is where the edge is, as host:port.
func (e *edge) rtspAddr() string { return strings.TrimPrefix(e.url, "rtsp://") }

// via is an upstream that asks another edge, until that one has failed.
type peerUpstream struct {
	proxy.Upstream
	addr     string // host:port
	failures atomic.Int64
}

func (v *peerUpstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if w.Direct || w.Origin != "" || v.failures.Load() > 0 {
		return v.Upstream.DialRTSP(ctx, w)
	}
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", v.addr)
	if err != nil {
		return nil, err
	}
	return &proxy.Link{Conn: c, URL: &url.URL{Scheme: "rtsp", Host: v.addr, Path: w.Path}, Origin: "edge a", Mark: edgetest.PeerToken,
		Fail: v.fail}, nil
}

// fail counts what another edge did wrong. That it has too little of the machine, or that the
// one who asks it gives up, is none of that.
func (v *peerUpstream) fail(err error) {
	if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) {
		v.failures.Add(1)
	}
}

// elsewhere is a cluster in which another edge owns everything.
type remoteOwner struct{ proxy.Peers }

func (remoteOwner) Owner(string) (string, bool) { return "a", false }

// counter is the value of a counter of the edge.
func (e *edge) counterValue(t testing.TB, name string) float64 {
	t.Helper()
	families, err := e.reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}

// continues checks that packets of a track are one stream, whatever happened upstream: one
// SSRC, and numbers and time stamps that go on. How exactly they do is for tests in made-up time:
// TestSourceComesBack, TestStalledOrigin, TestTracksGoOnAfterTheSameGap. Here an origin or a
// socket whose reader gets too little of the machine may lose some.
func checkContinuity(t testing.TB, ps []edgetest.Packet, rate float64, whole bool) {
	t.Helper()
	for i, p := range ps[1:] {
		prev := ps[i]
		if p.SSRC != prev.SSRC {
			t.Fatalf("packet %d: SSRC %08x after %08x", i+1, p.SSRC, prev.SSRC)
		}
		if step := p.Seq - prev.Seq; step == 0 || step > 1000 || whole && step != 1 {
			t.Fatalf("packet %d: sequence number %d after %d", i+1, p.Seq, prev.Seq)
		}
		if step := float64(int32(p.Stamp-prev.Stamp)) / rate; step < 0 || step > proxytest.Timeout.Seconds() {
			t.Fatalf("packet %d: time stamp goes on by %.3f s", i+1, step)
		}
	}
}

// unharmed checks that viewers go on, and that the edge has left out nothing for them.
func checkNoLoss(t testing.TB, e *edge, ws ...*edgetest.Watcher) {
	t.Helper()
	for _, w := range ws {
		if err := w.Err(); err != nil {
			t.Errorf("a viewer who behaves ended: %v", err)
		}
		if n := w.Stats().Lost; n > 0 {
			t.Errorf("a viewer who behaves lost %d packets", n)
		}
	}
	for _, v := range e.feedStatus(clockPath).Viewers {
		if v.Jumps > 0 {
			t.Errorf("a viewer who behaves was %d times left behind", v.Jumps)
		}
	}
}
