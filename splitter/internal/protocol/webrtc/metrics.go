package webrtc

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	retransmitted, restarts, congestions prometheus.Counter
	failures                             *prometheus.CounterVec
}

// The values of the label stage.
const (
	stageICE     = "ice"
	stageDTLS    = "dtls"
	stageConsent = "consent"
)

func newMetrics(reg prometheus.Registerer) metrics {
	with := promauto.With(reg)
	m := metrics{
		retransmitted: with.NewCounter(prometheus.CounterOpts{
			Name: "weir_webrtc_retransmitted_packets_total", Help: "Packets sent again to WebRTC viewers after a NACK.",
		}),
		restarts: with.NewCounter(prometheus.CounterOpts{
			Name: "weir_webrtc_restarts_total",
			Help: "Times that a WebRTC viewer had lost a keyframe, and started again at it.",
		}),
		congestions: with.NewCounter(prometheus.CounterOpts{
			Name: "weir_webrtc_congestions_total",
			Help: "Times that heavy loss on the line of a WebRTC viewer made the edge pace its video.",
		}),
		failures: with.NewCounterVec(prometheus.CounterOpts{
			Name: "weir_webrtc_failures_total",
			Help: "WebRTC sessions that failed: ice if the port was never reached, dtls, " +
				"or consent if the peer vanished.",
		}, []string{"stage"}),
	}
	for _, stage := range []string{stageICE, stageDTLS, stageConsent} {
		m.failures.WithLabelValues(stage)
	}
	return m
}
