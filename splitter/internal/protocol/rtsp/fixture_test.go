package rtsp

import (
	"cmp"
	"context"
	"net"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/input/pull"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/transport/netio"
	"weir/splitter/internal/vod"
)

// testOptions are the settings that tests vary. Zero fields get defaults.
type testOptions struct {
	Lag       time.Duration
	UDP       string // the address of the port pair
	Gate      proxy.Admitter
	Multicast *MulticastConfig
	VOD       *vod.Library // with a library, feeds are pulled from it; otherwise they are silent, see openCameraFeed
	Archive   *timeshift.Archive
	NoWorkers bool // run no workers, and log nothing
}

// startTestServer returns a server that runs until the test ends.
func startTestServer(t testing.TB, o testOptions) *Server {
	t.Helper()
	env := proxytest.Env(t)
	cfg := Config{
		VOD: o.VOD, Next: env.Next, Gate: cmp.Or(o.Gate, env.Gate), Log: env.Log, Metrics: env.Metrics,
		Start: flow.StartBurst, WriteTimeout: cmp.Or(o.Lag, 10*proxytest.Timeout), ReconnectTimeout: 30 * time.Second,
		Losses: netio.NewUDPDropCounters(env.Metrics), Multicast: o.Multicast, Archive: o.Archive,
	}
	if o.UDP != "" {
		var err error
		cfg.UDP, err = netio.ListenUDP(nil, o.UDP, cfg.Losses)
		proxytest.Must(t, err)
		t.Cleanup(cfg.UDP.Close)
	}
	newBatch := func() flow.DatagramBatch { return netio.NewBatch(cfg.UDP) }
	if o.NoWorkers {
		cfg.Log, newBatch = zap.NewNop(), nil
	}
	feeds := live.RegistryConfig{Log: cfg.Log, Metrics: cfg.Metrics}
	if o.VOD != nil {
		feeds.Upstream, feeds.Channel = o.VOD, o.VOD.Channel
		feeds.Pull = pull.New(pull.Config{
			Open: openSource, Transport: live.TransportTCP, Timeout: time.Second,
			ReconnectTimeout: cfg.ReconnectTimeout,
		}).Pull
		proxytest.Go(t, o.VOD.Run)
	}
	cfg.Feeds = livetest.NewRegistry(t, feeds, newBatch)
	s := NewServer(cfg)
	proxytest.Go(t, s.Run)
	return s
}

func openSource(ctx context.Context, l *proxy.Link, o live.OpenSourceOptions) (live.Source, error) {
	if channel, ok := l.Conn.(live.InProcessSourceOpener); ok {
		return channel.Open(ctx)
	}
	return Open(ctx, l, o)
}

// openCameraFeed opens /cam, and returns a camera that writes to it from the given time on.
func openCameraFeed(t testing.TB, s *Server, from time.Time) (*liveStream, *proxytest.Camera) {
	f, cam := livetest.CameraFeed(t, s.cfg.Feeds, from)
	return s.streams.Of(f), cam
}

// metricValue returns the value of a counter or gauge, whose name is given without its prefix.
func metricValue(t testing.TB, s *Server, name string) float64 {
	t.Helper()
	families, err := s.cfg.Metrics.(*prometheus.Registry).Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "weir_splitter_"+name {
			return f.GetMetric()[0].GetCounter().GetValue() + f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}

// sampleCount returns the number of observations of a histogram, which must have no labels.
func sampleCount(t testing.TB, s *Server, name string) uint64 {
	t.Helper()
	families, err := s.cfg.Metrics.(*prometheus.Registry).Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "weir_splitter_"+name {
			if len(f.GetMetric()) != 1 || len(f.GetMetric()[0].GetLabel()) != 0 {
				t.Errorf("%s has labels", name)
			}
			return f.GetMetric()[0].GetHistogram().GetSampleCount()
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}

// A pipeConn is a pipe with a TCP remote address.
type pipeConn struct{ net.Conn }

func (pipeConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 1} }

// hasStopped reports whether the session's reader has released its position in the ring.
func (s *liveSession) hasStopped() bool {
	stopped := s.Reader
	stopped.Stop()
	return s.Reader == stopped
}
