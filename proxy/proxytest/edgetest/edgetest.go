// Package edgetest provides a running origin, front and RTSP viewers for tests of a whole edge. Everything stops when
// the test ends.
//
// It is separate from proxytest, so that the packages it imports can use proxytest in their own tests.
package edgetest

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/server/front"
	"weir/proxy/server/origintest"
)

// Origin runs a test origin. By default it listens on an address of its own, where it can be restarted.
func Origin(t testing.TB, opt origintest.Options) *origintest.Origin {
	t.Helper()
	if opt.Addr == "" {
		opt.Addr = proxytest.Host() + ":0"
	}
	o, err := origintest.New(opt)
	if err != nil {
		t.Fatal(err)
	}
	proxytest.Background(t, o.Run)
	return o
}

// Front runs a front for mode, by default for RTSP on a free port of 127.0.0.1, with timeouts that no test reaches.
// stop shuts it down like SIGTERM.
func Front(t testing.TB, opt front.Options, mode proxy.Handler, gate proxy.Admitter) (f *front.Front, stop func()) {
	t.Helper()
	return runFront(t, front.Config{Options: opt, Handler: mode, Gate: gate})
}

// PeerToken is the Weir-Peer value that a [PeerFront] accepts.
const PeerToken = "good"

// PeerFront runs an RTSP and HTTP front that accepts requests from other edges, without admission control.
func PeerFront(t testing.TB, mode proxy.Handler) (f *front.Front, stop func()) {
	t.Helper()
	return runFront(t, front.Config{Options: front.Options{RTSP: "127.0.0.1:0", HTTP: "127.0.0.1:0"}, Handler: mode,
		Gate: proxy.Open,
		Peer: func(mark, _ string) bool { return mark == PeerToken }})
}

func runFront(t testing.TB, c front.Config) (f *front.Front, stop func()) {
	t.Helper()
	if c.Options.RTSP == "" && c.Options.HTTP == "" {
		c.Options.RTSP = "127.0.0.1:0"
	}
	setDefault := func(d *time.Duration) {
		if *d == 0 {
			*d = 10 * proxytest.Timeout
		}
	}
	setDefault(&c.Options.RequestTimeout)
	setDefault(&c.Options.IdleTimeout)
	c.Metrics, c.Log = prometheus.NewRegistry(), proxytest.Logger(t)
	f, err := front.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return f, proxytest.Background(t, f.Run)
}
