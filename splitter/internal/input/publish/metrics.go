package publish

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	publishers        *prometheus.GaugeVec
	sessions, refused *prometheus.CounterVec
	switches          prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) metrics {
	const prefix = "weir_publish_"
	auto := promauto.With(reg)
	counter := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Name: prefix + name, Help: help}
	}
	return metrics{
		publishers: auto.NewGaugeVec(prometheus.GaugeOpts{
			Name: prefix + "publishers", Help: "Encoders that publish to this edge.",
		}, []string{"protocol", "role"}),
		sessions: auto.NewCounterVec(counter("sessions_total", "Publishers that began to send, including reconnects."),
			[]string{"protocol"}),
		refused: auto.NewCounterVec(counter("refused_total", "Publishers refused."), []string{"reason"}),
		switches: auto.NewCounter(counter("switches_total",
			"Times a published stream continued with another publisher or its fallback.")),
	}
}
