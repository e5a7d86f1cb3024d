package splitter_test

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// streamMetric returns the value of a per-stream metric, and whether the stream has one.
func streamMetric(t testing.TB, reg prometheus.Gatherer, name, stream string) (value float64, ok bool) {
	t.Helper()
	families, err := reg.Gather()
	proxytest.Must(t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "weir_splitter_stream_"+name && m.GetLabel()[0].GetValue() == stream {
				return m.GetGauge().GetValue() + m.GetCounter().GetValue(), true
			}
		}
	}
	return 0, false
}

// Per-stream metrics count viewers and bytes, and remain after the viewers have left. A configured source has them
// before its first viewer, and an unknown path never does.
func TestPerStreamMetrics(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.Linger = 0
	e := startEdge(t, o, newBalancer(t, origin.URL(), "/cam/7="+origin.URL()+clockPath))
	f := func(name, stream string, want float64) {
		t.Helper()
		if got, ok := streamMetric(t, e.reg, name, stream); !ok || got != want {
			t.Errorf("%s of %s = %v (%t), want %v", name, stream, got, ok, want)
		}
	}
	watchers := openViewers(t, 3, e.url+clockPath, "tcp")
	edgetest.WaitForPackets(t, watchers, 0, 10)
	f("viewers", clockPath, 3)
	f("away", clockPath, 0)
	f("viewers", "/cam/7", 0)
	f("received_bytes_total", "/cam/7", 0)
	dialRaw(t, e).roundTrip("DESCRIBE", e.url+"/invented")
	var received float64
	proxytest.WaitFor(t, "three viewers are sent more bytes than the feed receives", func() bool {
		sent, _ := streamMetric(t, e.reg, "sent_bytes_total", clockPath)
		received, _ = streamMetric(t, e.reg, "received_bytes_total", clockPath)
		return received > 0 && sent > received
	})
	for _, w := range watchers {
		w.Leave()
	}
	proxytest.WaitFor(t, "all viewers have left", func() bool {
		got, ok := streamMetric(t, e.reg, "viewers", clockPath)
		return ok && got == 0
	})
	if got, _ := streamMetric(t, e.reg, "received_bytes_total", clockPath); got < received {
		t.Errorf("bytes received fell from %v to %v", received, got)
	}
	if _, ok := streamMetric(t, e.reg, "viewers", "/invented"); ok {
		t.Error("an unknown path has a metric label")
	}
}
