package admission

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/admission/internal/shed"
	"weir/proxy"
)

func TestOverloadRefusesNewViewers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t, "-admission.shed-memory=50")
		g.shedder.Measure = func(time.Time) shed.Utilization { return shed.Utilization{CPU: 60, Memory: 60} }
		go g.shedder.Run(t.Context())
		synctest.Wait()
		r := wantReason(t, "a new viewer", g.checkNewViewer(netip.MustParseAddr("192.0.2.7")), proxy.Overloaded)
		if !strings.Contains(r.Error(), "memory at 60 %") {
			t.Errorf("refused with %q", r)
		}
		if r.RetryAfter < 5*time.Second || r.RetryAfter > 10*time.Second {
			t.Errorf("retry after %v", r.RetryAfter)
		}
	})
}
