package uplink

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/alert"
)

// Received returns the bytes that have arrived from origins and sources.
func (s *Scheduler) Received() (total int64) {
	for c := range classes {
		total += s.received[c].Load()
	}
	return total
}

// Register registers the metrics.
func (s *Scheduler) Register(reg prometheus.Registerer) {
	for c, name := range [classes]string{"live", "viewer", "background"} {
		reg.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "weir_uplink_received_bytes_total", ConstLabels: prometheus.Labels{"class": name},
			Help: "Bytes of media and files from origins and sources. class is live, viewer or background.",
		}, func() float64 { return float64(s.received[c].Load()) }))
	}
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_uplink_limit_bytes_per_second", Help: "The value of -origin.bandwidth; 0 if it is not set.",
	}, func() float64 { return float64(s.Bandwidth()) / 8 }))
}

// Alerts is the alert.Source of the watched streams that stay behind the clock.
func (s *Scheduler) Alerts() []alert.Alert {
	s.mu.Lock()
	defer s.mu.Unlock()
	byPath := map[string]alert.Alert{} // the Representations of an MPD share one
	for st := range s.watched {
		if d := &st.lag; d.at.Sub(d.lateSince) >= alertDelay {
			byPath[st.Path+"?"+st.Query] = alert.Alert{
				Kind: alert.StreamBehind, Path: st.Path, Query: st.Query, Since: d.lateSince, NeedsLog: true,
				Message: fmt.Sprintf("the stream is %d s behind the clock; the link to its origin is too slow for "+
					"it, or its encoder is", d.current.Round(time.Second)/time.Second),
			}
		}
	}
	return slices.Collect(maps.Values(byPath))
}
