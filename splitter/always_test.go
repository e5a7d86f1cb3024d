package splitter_test

import (
	"flag"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"weir/passthrough/origin"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// An #always source is pulled before the first viewer, and again after the origin restarts.
func TestAlwaysSourceIsPulledWithoutViewers(t *testing.T) {
	t.Parallel()
	camera := edgetest.Origin(t, origintest.Options{})
	fs := flag.NewFlagSet("", flag.PanicOnError)
	o := origin.Flags(fs)
	if err := fs.Set("source", "/cam="+camera.URL()+"/live/clock#always"); err != nil {
		t.Fatal(err)
	}
	up := origin.NewBalancer(*o, prometheus.NewRegistry(), proxytest.Logger(t))
	opt := edgeOptions()
	opt.ReconnectTimeout = 0 // the feed ends with its source
	e := startEdge(t, opt, up)
	pulls := func(n int) func() bool { return func() bool { return camera.Counts().Pulls == n } }
	proxytest.WaitFor(t, "a pull without viewers", pulls(1))
	camera.Die()
	if err := camera.Revive(); err != nil {
		t.Fatal(err)
	}
	proxytest.WaitFor(t, "a second pull without viewers", pulls(2))
	openViewers(t, 1, e.url+"/cam", "tcp")
	if n := camera.Counts().Pulls; n != 2 {
		t.Errorf("%d pulls, want 2: the viewer must join the running one", n)
	}
}
