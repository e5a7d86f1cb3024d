package pull

import (
	"cmp"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/protocol"
	"weir/splitter/internal/protocol/rtsp"
)

// Descriptions of what origins have.
const (
	head      = proxytest.SDPHead
	h264      = proxytest.SDPH264
	h261      = proxytest.SDPH261
	opus      = proxytest.SDPOpus
	metadata  = proxytest.SDPMetadata
	avSDP     = proxytest.SDPVideoAudio
	silentSDP = avSDP + metadata
)

var parseSDP = proxytest.ParseSDP

// Options are the settings that tests vary. Zero fields get defaults.
type Options struct{ Linger, Wait, Timeout time.Duration }

func newTestPuller(o Options) *Puller {
	return New(Config{
		Open: protocol.Open, Transport: live.TransportTCP, Wait: cmp.Or(o.Wait, 30*time.Second), Timeout: cmp.Or(o.Timeout, time.Second),
	})
}

// A node is a registry whose feeds are pulled from an upstream.
type node struct {
	*live.Registry
	*Puller
}

func newNode(t *testing.T, o Options, up proxy.Upstream) node {
	u := newTestPuller(o)
	return node{livetest.NewRegistry(t, live.Config{Pull: u.Pull, Upstream: up, Linger: o.Linger}, livetest.NoBatch), u}
}

// A feed is the result of opening a path.
type feed struct {
	*live.Feed
	err  error
	cfg  Config
	pull *supervisor // only from upFeed
}

func (n node) open(t *testing.T, path string) *feed {
	f, err := n.Open(t.Context(), live.Key{Path: path})
	return &feed{Feed: f, err: err, cfg: n.cfg}
}

// watch subscribes a viewer.
func (f *feed) watch() live.Viewer {
	v := &livetest.Viewer{}
	f.Subscribe(v) //nolint:errcheck // the tests check the state
	return v
}

// startFeed opens /cam at one origin, and waits until it plays or fails.
func startFeed(t *testing.T, o *fakeOrigin, opt Options) *feed {
	t.Cleanup(o.close)
	return newNode(t, opt, o.upstream()).open(t, "/cam")
}

// upFeed returns a feed that has played, and a puller that the test drives by hand.
func upFeed(t *testing.T, o Options, up proxy.Upstream) *feed {
	f, _ := livetest.CameraFeed(t, livetest.NewRegistry(t, live.Config{Upstream: up}, nil), time.Now())
	return &feed{Feed: f, pull: newTestPuller(o).newSupervisor(f)}
}

// pullerOf returns a puller of /cam whose feed is in no registry.
func pullerOf(up proxy.Upstream) *supervisor {
	return newTestPuller(Options{}).newSupervisor(&live.Feed{Key: live.Key{Path: "/cam"}, Upstream: up, Log: zap.NewNop()})
}

// newRTSPServer serves the feeds of n until the test ends.
func (n node) newRTSPServer(t *testing.T) *rtsp.Server {
	s := rtsp.NewServer(rtsp.Config{
		Feeds: n.Registry, Gate: proxy.Open, Log: proxytest.Logger(t), Metrics: prometheus.NewRegistry(),
		Start: flow.StartBurst, Lag: proxytest.Timeout,
	})
	proxytest.Go(t, s.Run)
	return s
}
