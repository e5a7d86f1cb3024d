package pull

import (
	"cmp"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/protocol"
)

// Parts of the SDP that fake origins serve.
const (
	sdpHead        = proxytest.SDPHead
	sdpH264        = proxytest.SDPH264
	sdpH261        = proxytest.SDPH261
	sdpOpus        = proxytest.SDPOpus
	sdpMetadata    = proxytest.SDPMetadata
	sdpVideoAudio  = proxytest.SDPVideoAudio
	sdpThreeTracks = sdpVideoAudio + sdpMetadata
)

var parseSDP = proxytest.ParseSDP

// testOptions are the settings that tests vary. Zero fields get defaults.
type testOptions struct{ Linger, Wait, Timeout, StartTimeout, BurstTimeout time.Duration }

func newTestPuller(o testOptions) *Puller {
	return New(Config{
		Open: protocol.Open, Transport: live.TransportTCP, ReconnectTimeout: cmp.Or(o.Wait, 30*time.Second),
		Timeout: cmp.Or(o.Timeout, time.Second), FailbackDelay: failbackDelay, StartTimeout: o.StartTimeout,
		BurstTimeout: o.BurstTimeout,
	})
}

// A node is a registry whose feeds are pulled from an upstream.
type node struct {
	*live.Registry
	*Puller
}

func newNode(t *testing.T, o testOptions, up proxy.Upstream) node {
	u := newTestPuller(o)
	cfg := configFor(up)
	cfg.Pull, cfg.Linger = u.Pull, o.Linger
	return node{livetest.NewRegistry(t, cfg, livetest.NoBatch), u}
}

// An openedFeed is the result of opening a path.
type openedFeed struct {
	*live.Feed
	err error
	cfg Config
	reg *live.Registry
	sup *reconnectSupervisor // set only by newUpFeed
}

func (n node) open(t *testing.T, path string) *openedFeed {
	f, err := n.Open(t.Context(), live.StreamKey{Path: path})
	return &openedFeed{Feed: f, err: err, cfg: n.cfg, reg: n.Registry}
}

// addViewer subscribes a viewer.
func (f *openedFeed) addViewer() live.Viewer {
	v := &livetest.IdleViewer{}
	f.Subscribe(v) //nolint:errcheck // the tests check the state
	return v
}

// startFeed opens /cam at one origin, and waits until it plays or fails.
func startFeed(t *testing.T, o *fakeOrigin, opt testOptions) *openedFeed {
	t.Cleanup(o.close)
	return newNode(t, opt, o.upstream()).open(t, "/cam")
}

// newUpFeed returns a feed that has played, with a supervisor that the test calls directly.
func newUpFeed(t *testing.T, o testOptions, up proxy.Upstream) *openedFeed {
	f, _ := livetest.CameraFeed(t, livetest.NewRegistry(t, configFor(up), nil), time.Now())
	return &openedFeed{Feed: f, sup: newTestPuller(o).newSupervisor(f)}
}

// newTestSupervisor returns a supervisor of /cam, whose feed is in no registry.
func newTestSupervisor(up proxy.Upstream) *reconnectSupervisor {
	cfg := configFor(up)
	return newTestPuller(testOptions{}).newSupervisor(&live.Feed{
		Origins:   cmp.Or[proxy.Origins](cfg.Origins, proxy.NoOrigins{}),
		Catalog:   cmp.Or[stream.Catalog](cfg.Catalog, live.NoCatalog{}),
		StreamKey: live.StreamKey{Path: "/cam"}, Upstream: up, Log: zap.NewNop(),
		Progress: stream.NewStateTracker(zap.NewNop(), nil).Begin(stream.Key{}, false),
	})
}

// configFor returns a configuration with a fake upstream. Like the balancer, that may have other roles too.
func configFor(up proxy.Upstream) live.RegistryConfig {
	cfg := live.RegistryConfig{Upstream: up}
	cfg.Origins, _ = up.(proxy.Origins)
	cfg.Catalog, _ = up.(stream.Catalog)
	return cfg
}
