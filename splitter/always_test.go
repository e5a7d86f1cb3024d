package splitter_test

import (
	"flag"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"weir/passthrough"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// An #always source is pulled before the first viewer, and again after the origin restarts.
func TestAlwaysSourceIsPulledWithoutViewers(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	fs := flag.NewFlagSet("", flag.PanicOnError)
	o := passthrough.OriginFlags(fs)
	if err := fs.Set("splitter.source", "/cam="+origin.URL()+"/live/clock#always"); err != nil {
		t.Fatal(err)
	}
	up := passthrough.NewBalancer(*o, prometheus.NewRegistry(), proxytest.Logger(t))
	opt := edgeOptions()
	opt.Wait = 0 // the feed ends with its source
	e := startEdge(t, opt, up)
	pulls := func(n int) func() bool { return func() bool { return origin.Counts().Pulls == n } }
	proxytest.WaitFor(t, "a pull without viewers", pulls(1))
	origin.Die()
	if err := origin.Revive(); err != nil {
		t.Fatal(err)
	}
	proxytest.WaitFor(t, "a second pull without viewers", pulls(2))
	openViewers(t, 1, e.url+"/cam", "tcp")
	if n := origin.Counts().Pulls; n != 2 {
		t.Errorf("%d pulls, want 2: the viewer must join the running one", n)
	}
}
