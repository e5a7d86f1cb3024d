package admin

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
)

// The metrics report the same readiness as /readyz, for each part.
func TestMetricsOfReadiness(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	c := config(NamedPart{"splitter", fakePart{}}, NamedPart{
		"cache", fakePart{ready: proxy.DegradedError("the disk is full")},
	})
	c.Metrics = reg
	a := start(t, Options{}, c)
	reg.MustRegister(a)
	f := func(lines ...string) {
		t.Helper()
		body := get200(t, a, "/metrics").body
		for _, line := range lines {
			if !strings.Contains(body, "\n"+line+"\n") {
				t.Errorf("no %s in\n%s", line, body)
			}
		}
	}
	f("weir_admin_ready 1", `weir_admin_part_well{part="splitter"} 1`, `weir_admin_part_well{part="cache"} 0`)
	a.Drain()
	f("weir_admin_ready 0")
}
