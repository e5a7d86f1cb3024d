package origin

import (
	"context"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/passthrough/report"
)

func stopOrigin(b *Balancer, i int) {
	for range 3 {
		b.recorder.recordProbe(b.table.all()[i], context.DeadlineExceeded, true, time.Millisecond)
	}
}

// The origin a is drained and stopped. That is reported only once the drain ends, or one of its paths has no origin.
func TestStoppedOriginInMaintenance(t *testing.T) {
	for name, end := range map[string]func(*Balancer){
		"the drain ends":     func(b *Balancer) { b.table.drain("a:554", false, time.Now()) },
		"the other one dies": func(b *Balancer) { stopOrigin(b, 1) },
	} {
		core, logs := observer.New(zap.WarnLevel)
		reg := prometheus.NewPedanticRegistry()
		options := parse(t, "-origin", "rtsp://a", "-origin", "rtsp://b", "-origin", "rtsp://c#path=/other/")
		b := NewBalancer(options, reg, zap.New(core))
		b.table.setProbing(true)
		check := func(isInMaintenance bool) {
			t.Helper()
			stopOrigin(b, 0)
			isLogged := logs.FilterField(zap.String("origin", "a:554")).Len() > 0
			isPublished := len(b.states.Events.Recent()) > 0
			if isLogged == isInMaintenance || isPublished == isInMaintenance {
				t.Errorf("%s: logged %v, published %v", name, isLogged, isPublished)
			}
			totals := (&originCollector{table: b.table, states: b.states}).sums()[originLabels{origin: "a:554"}]
			isMarked := totals.maintenance() == 1
			if totals.up != 0 || isMarked != isInMaintenance || b.Servers()[0].InMaintenance != isInMaintenance {
				t.Errorf("%s: %+v, want maintenance %v", name, totals, isInMaintenance)
			}
		}
		b.table.drain("a:554", true, time.Now())
		check(true)
		end(b)
		check(false)
	}
}

func TestAgentThatStopsAfterACrashIsNoMaintenance(t *testing.T) {
	for _, hasCrashed := range []bool{true, false} {
		b := NewBalancer(parse(t, "-origin", "rtsp://b"), prometheus.NewRegistry(), zap.NewNop())
		b.table.setProbing(true)
		found := rtspAt("10.0.0.1:554")
		b.Discover([]report.DiscoveredOrigin{found})
		if hasCrashed {
			stopOrigin(b, 1)
		}
		found.Draining = true
		b.Discover([]report.DiscoveredOrigin{found})
		stopOrigin(b, 1)
		if s := b.Servers()[1]; s.InMaintenance == hasCrashed || !s.Discovered {
			t.Errorf("after a crash %v: %+v", hasCrashed, s)
		}
	}
}
