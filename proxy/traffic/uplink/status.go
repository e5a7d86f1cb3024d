package uplink

import (
	"cmp"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/monitor/stream"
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

// Delays returns how far the link has delayed each watched stream, by its title or else its path. For a proxied stream,
// it shows slow segments, which its manifests do not.
func (s *Scheduler) Delays() map[stream.Key]stream.Reception {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[stream.Key]stream.Reception{}
	for st := range s.watched {
		if d := &st.lag; d.at.Sub(d.lateSince) >= alertDelay {
			k := stream.Key{Path: cmp.Or(st.title, st.Path), Query: st.Query}
			all[k] = stream.Reception{Lag: d.current.Round(time.Second).Seconds(), BehindSince: d.lateSince}
		}
	}
	return all
}
