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

	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/front"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/uplink"
	"weir/splitter"
)

// clockPath is origintest's live stream with video and audio.
const clockPath = "/live/clock"

// An edge is a splitter under test, with the addresses of its front.
type edge struct {
	*splitter.Splitter
	url      string // rtsp://host:port
	httpAddr string // host:port; set only if the front also serves RTSP
	reg      *prometheus.Registry

	stopSplitter, stopFront func() // optional; both also stop when the test ends
}

// edgeOptions returns options with timeouts that no test reaches.
func edgeOptions() splitter.Options {
	const long = 10 * proxytest.Timeout
	return splitter.Options{
		UDP: "127.0.0.1:0", Linger: long, ReconnectTimeout: long, WriteTimeout: long, Timeout: long, Transport: "tcp",
		Start:  "instant",
		Ignore: "token",
	}
}

// startEdge runs a splitter behind an RTSP front until the test ends.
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

// startSplitter runs a splitter without a front until the test ends.
func startSplitter(t testing.TB, o splitter.Options, up proxy.Upstream, gate proxy.Admitter, peers proxy.Peers) *edge {
	t.Helper()
	e := newUnstartedEdge(t, o, proxy.Env{Next: &proxytest.NextHandler{}, Upstream: up, Gate: gate, Peers: peers})
	extendTimeouts(e.Splitter, o)
	e.stopSplitter = proxytest.Background(t, e.Splitter.Run)
	return e
}

// newUnstartedEdge returns a splitter with a test logger and its own metrics registry. The caller runs it.
func newUnstartedEdge(t testing.TB, o splitter.Options, env proxy.Env) *edge {
	t.Helper()
	e := &edge{reg: prometheus.NewRegistry()}
	env.Log, env.Metrics = proxytest.Logger(t), e.reg
	var err error
	e.Splitter, err = newSplitter(o, env)
	proxytest.Must(t, err)
	return e
}

// newSplitter returns a splitter without a VOD library.
func newSplitter(o splitter.Options, env proxy.Env) (*splitter.Splitter, error) {
	return splitter.New(o, builtinEnv(env), nil)
}

// builtinEnv completes env. A fake upstream has the other roles that its test needs.
func builtinEnv(env proxy.Env) builtin.Env {
	up := env.Upstream
	env.Neighbors.Directory, _ = up.(proxy.Directory)
	env.Neighbors.Edges, _ = up.(proxy.PeerRequester)
	env.Neighbors.Membership, _ = up.(proxy.Membership)
	env.Neighbors.OldProcess, _ = up.(proxy.OldProcess)
	env.Neighbors.Successor, _ = up.(proxy.Successor)
	if peer, ok := up.(interface{ balancer() proxy.Upstream }); ok {
		up = peer.balancer()
	}
	all := builtin.Env{Env: env, Origins: proxy.NoOrigins{}, Uplink: uplink.New()}
	all.NextFast, _ = env.Next.(proxy.FastHandler)
	all.Catalog, _ = up.(stream.Catalog)
	if origins, ok := up.(proxy.Origins); ok {
		all.Origins = origins
	}
	if b, ok := up.(splitter.TrialUpstream); ok { // the real balancer
		all.Uplink = b.Uplink()
	}
	return all
}

// extendTimeouts raises the splitter's short internal timeouts, which a paused test process could exceed.
func extendTimeouts(s *splitter.Splitter, o splitter.Options) {
	s.SetPeerTimeout(proxytest.Timeout)
	s.SetDrainTimeout(proxytest.Timeout)
	if o.Linger >= proxytest.Timeout { // otherwise the test waits for a feed to end
		s.SetJoinGrace(proxytest.Timeout)
	}
}

// newBalancer returns a real balancer for the given origin URLs and PATH=URL sources.
func newBalancer(t testing.TB, urls ...string) *origin.Balancer {
	t.Helper()
	fs := flag.NewFlagSet("", flag.PanicOnError)
	o := origin.Flags(fs)
	for _, u := range urls {
		name := "origin"
		if strings.HasPrefix(u, "/") { // /path=URL
			name = "source"
		}
		if err := fs.Set(name, u); err != nil {
			t.Fatal(err)
		}
	}
	o.Timeout = proxytest.Timeout // dials are slow on a busy machine
	return origin.NewBalancer(*o, prometheus.NewRegistry(), proxytest.Logger(t))
}

// openViewers starts n RTSP viewers concurrently. They run until the test ends.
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

// waitPackets waits until each viewer has received n more packets on a track.
func waitPackets(t testing.TB, track, n int, ws ...*edgetest.Watcher) {
	t.Helper()
	edgetest.WaitForPackets(t, ws, track, n)
}

// feedStatus returns the status of the first feed at path, or nil.
func (e *edge) feedStatus(path string) *splitter.FeedStatus {
	for _, f := range e.Status().(splitter.Status).Feeds {
		if f.Path == path {
			return &f
		}
	}
	return nil
}

// startPeer runs an edge that accepts RTSP and HTTP requests from other edges.
func startPeer(t testing.TB, o splitter.Options, up proxy.Upstream, peers proxy.Peers) *edge {
	t.Helper()
	e := newUnstartedEdge(t, o, proxy.Env{Next: proxy.Refuse, Upstream: up, Gate: proxy.Open, Peers: peers})
	extendTimeouts(e.Splitter, o)
	e.stopSplitter = proxytest.Background(t, e.Splitter.Run)
	f, stop := edgetest.PeerFront(t, e.Splitter)
	e.url, e.httpAddr, e.stopFront = "rtsp://"+f.RTSPAddr().String(), f.HTTPAddr().String(), stop
	return e
}

// rtspAddr returns the edge's RTSP host:port.
func (e *edge) rtspAddr() string { return strings.TrimPrefix(e.url, "rtsp://") }

// A peerUpstream pulls from a peer edge until that has failed, and from the embedded upstream afterward.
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
	return &proxy.Link{Conn: c, URL: &url.URL{Scheme: "rtsp", Host: v.addr, Path: w.Path}, Origin: "edge a",
		Mark: edgetest.PeerToken,
		Fail: v.fail}, nil
}

// fail counts the peer's failures. Timeouts and cancellations are left out, because a busy machine causes them.
func (v *peerUpstream) fail(err error) {
	if !proxytest.TimedOut(err) && !errors.Is(err, context.Canceled) {
		v.failures.Add(1)
	}
}

// remoteOwner is a cluster in which another edge owns every path.
type remoteOwner struct{ proxy.Peers }

func (remoteOwner) Owner(string) (string, bool) { return "a", false }

// counterValue returns the value of one of the edge's counters.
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

// checkContinuity checks that a track has one SSRC, and that its sequence numbers and timestamps advance. Gaps are
// allowed unless lossless is set, because UDP sockets overflow on a busy machine. The exact steps are tested under
// synctest, in pull.TestContinuityAfterReconnect, pull.TestStalledOrigin and flow.TestTracksResumeAfterSameGap.
func checkContinuity(t testing.TB, ps []edgetest.Packet, rate float64, lossless bool) {
	t.Helper()
	for i, p := range ps[1:] {
		prev := ps[i]
		if p.SSRC != prev.SSRC {
			t.Fatalf("packet %d: SSRC %08x after %08x", i+1, p.SSRC, prev.SSRC)
		}
		if step := p.Seq - prev.Seq; step == 0 || step > 1000 || lossless && step != 1 {
			t.Fatalf("packet %d: sequence number %d after %d", i+1, p.Seq, prev.Seq)
		}
		if step := float64(int32(p.Stamp-prev.Stamp)) / rate; step < 0 || step > proxytest.Timeout.Seconds() {
			t.Fatalf("packet %d: the timestamp advances by %.3f s", i+1, step)
		}
	}
}

// checkNoLoss checks that the viewers still run, have lost no packets, and were never skipped ahead.
func checkNoLoss(t testing.TB, e *edge, ws ...*edgetest.Watcher) {
	t.Helper()
	for _, w := range ws {
		if err := w.Err(); err != nil {
			t.Errorf("a healthy viewer ended: %v", err)
		}
		if n := w.Stats().Lost; n > 0 {
			t.Errorf("a healthy viewer lost %d packets", n)
		}
	}
	for _, v := range e.feedStatus(clockPath).Viewers {
		if v.Jumps > 0 {
			t.Errorf("a healthy viewer skipped ahead %d times", v.Jumps)
		}
	}
}
