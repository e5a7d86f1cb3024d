package origin

import (
	"flag"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/passthrough/report"
)

func TestFolderDoesNotReplaceDiscoveredOrigins(t *testing.T) {
	o := Flags(flag.NewFlagSet("", flag.ContinueOnError))
	o.Origins = []string{"file://" + t.TempDir()}
	b := NewBalancer(*o, prometheus.NewRegistry(), zap.NewNop())
	if err := b.Usable(); err != nil {
		t.Errorf("with only a folder: %v", err)
	}
	b.Discover([]report.DiscoveredOrigin{{URL: "http://127.0.0.1:1", Paths: []string{"/tv"}}})
	if !b.IsLocal("/a.ts") || b.IsLocal("/tv/a.ts") {
		t.Error("the longest prefix does not decide what is local")
	}
	b.Discover(nil)
	if b.Usable() == nil {
		t.Error("the folder keeps the edge ready")
	}
}
