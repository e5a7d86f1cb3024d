// Package edgetest is what tests of a whole edge share, beside package proxytest: an origin and a
// front that run, and viewers who note what they are sent.
//
// It stands above the packages that it is made of, so that their own tests can use proxytest.
// Everything ends with its test.
package edgetest

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/front"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
)

// Origin runs an origin, on an address of its own unless its options name one: it may die and
// come back there.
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

// Front runs a front before a mode, for RTSP on a free port of 127.0.0.1 unless its options name
// other addresses. Viewers have all the time that a test takes. stop ends it as SIGTERM does.
func Front(t testing.TB, opt front.Options, mode proxy.Handler, gate proxy.Admitter) (f *front.Front, stop func()) {
	t.Helper()
	return runFront(t, front.Config{Options: opt, Handler: mode, Gate: gate})
}

// Mark is what other edges say in Weir-Peer, to be known by a PeerFront.
const PeerToken = "good"

// PeerFront runs the front of an edge that other edges may ask, for RTSP and HTTP. Its gate is open.
func PeerFront(t testing.TB, mode proxy.Handler) (f *front.Front, stop func()) {
	t.Helper()
	return runFront(t, front.Config{Options: front.Options{RTSP: "127.0.0.1:0", HTTP: "127.0.0.1:0"}, Handler: mode, Gate: proxy.Open,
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
	setDefault(&c.Options.FirstByte)
	setDefault(&c.Options.Idle)
	c.Metrics, c.Log = prometheus.NewRegistry(), proxytest.Logger(t)
	f, err := front.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return f, proxytest.Background(t, f.Run)
}
