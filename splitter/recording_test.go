package splitter_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/passthrough"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/front"
	"weir/proxy/server/origintest"
	"weir/splitter"
	"weir/splitter/internal/vod"
)

// The connection on which the splitter finds a path to be a recording is handed to the relay, so the first viewer costs
// one connection and one DESCRIBE. Later viewers make their own.
func TestRecordingCostsOneConnection(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	env := func(next proxy.Handler) proxy.Env {
		return proxy.Env{Next: next, Upstream: newBalancer(t, origin.URL()), Gate: proxy.Open, Peers: proxy.Alone,
			Log: proxytest.Logger(t), Metrics: prometheus.NewRegistry()}
	}
	r, err := passthrough.New(passthrough.Options{Timeout: proxytest.Timeout, WriteTimeout: proxytest.Timeout},
		builtinEnv(env(proxy.Refuse)))
	if err != nil {
		t.Fatal(err)
	}
	proxytest.Background(t, r.Run)
	s, err := newSplitter(edgeOptions(), env(r))
	if err != nil {
		t.Fatal(err)
	}
	extendTimeouts(s, edgeOptions())
	s.SetHandoverTimeout(proxytest.Timeout)
	proxytest.Background(t, s.Run)
	f, _ := edgetest.Front(t, front.Options{}, s, proxy.Open)
	url := "rtsp://" + f.RTSPAddr().String() + "/vod/clip"
	first := edgetest.Watch(t, url, "tcp")
	waitPackets(t, 0, 10, first)
	if c := origin.Counts(); c.Connections != 1 || c.Requests["DESCRIBE"] != 1 {
		t.Errorf("one viewer: %d connections and %d DESCRIBEs, want 1 each", c.Connections, c.Requests["DESCRIBE"])
	}
	waitPackets(t, 0, 10, edgetest.Watch(t, url, "tcp"))
	if c := origin.Counts(); c.Connections != 2 || c.Requests["DESCRIBE"] != 2 {
		t.Errorf("two viewers: %d connections and %d DESCRIBEs, want 2 each", c.Connections, c.Requests["DESCRIBE"])
	}
}

// A recording in the VOD library is pulled once for all viewers that start at about the same time, over TCP or UDP.
func TestRecordingIsPulledOnce(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	library, err := vod.New(vod.Options{Mounts: []string{"/library/*=" + origin.URL() + "/vod/*"}},
		&proxytest.Upstream{}, proxytest.Logger(t))
	proxytest.Must(t, err)
	s, err := splitter.New(edgeOptions(), builtinEnv(proxy.Env{
		Next: proxy.Refuse, Upstream: library, Gate: proxy.Open, Peers: proxy.Alone, Log: proxytest.Logger(t),
		Metrics: prometheus.NewRegistry(),
	}), library)
	proxytest.Must(t, err)
	proxytest.Background(t, s.Run)
	f, _ := edgetest.Front(t, front.Options{}, s, proxy.Open)
	url := "rtsp://" + f.RTSPAddr().String() + "/library/clip"
	start := time.Now()
	for range 3 {
		for _, transport := range []string{"tcp", "udp"} {
			waitPackets(t, 0, 10, edgetest.Watch(t, url, transport))
		}
	}
	// The origin session ends after 3 s without a read, which a pause of the process can cause.
	if n, most := origin.Counts().Pulls, 1+int(time.Since(start)/(3*time.Second)); n < 1 || n > most {
		t.Errorf("%d pulls for six viewers, want 1 (at most %d)", n, most)
	}
}
