package api

import (
	"fmt"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/stream"
)

// receptions returns how the media of each live stream arrives.
func (s *Server) receptions() map[stream.Key]stream.Reception {
	all := map[stream.Key]stream.Reception{}
	for path, p := range s.proxiedStreams() {
		if p.status().State == stream.Live {
			all[stream.Key{Path: path}] = p.Reception
		}
	}
	for _, r := range s.liveStreams() {
		all[r.Key] = r.Reception
	}
	return all
}

// receptionAlerts returns the alerts on media that arrives late or incomplete. A ladder leaves them to its members.
func (s *Server) receptionAlerts() (all []Alert) {
	for k, r := range s.receptions() {
		if ladder, _ := s.ladderOf(k.Path); ladder == k.Path {
			continue
		}
		a := Alert{Path: k.Path, Query: k.Query, NeedsLog: true}
		if !r.BehindSince.IsZero() {
			a.Kind, a.Since = alert.StreamBehind, r.BehindSince
			a.Message = fmt.Sprintf("the stream is %.0f s behind the clock; its encoder, or the link from it, is too "+
				"slow for its bit rate", r.Lag)
			all = append(all, a)
		}
		if !r.LossySince.IsZero() {
			a.Kind, a.Since, a.Subject = alert.MediaProblem, r.LossySince, "loss"
			a.Message = fmt.Sprintf("the stream loses %.1f%% of its packets before they reach this edge; check the "+
				"link from its encoder, or use TCP or SRT on it", 100*r.LossRatio)
			all = append(all, a)
		}
	}
	return all
}

var (
	lagDesc = prometheus.NewDesc("weir_stream_lag_seconds",
		"How far the media of a live stream has fallen behind real time.", []string{"stream"}, nil)
	lossDesc = prometheus.NewDesc("weir_stream_loss_ratio",
		"The share of a live stream's recent packets that were lost before this edge.", []string{"stream"}, nil)
)

// A receptionCollector exports lag and loss. Streams that share a label have the worst of their values.
type receptionCollector struct {
	server *Server
	labels proxy.LabelLimiter
}

// Describe implements prometheus.Collector.
func (c *receptionCollector) Describe(to chan<- *prometheus.Desc) {
	to <- lagDesc
	to <- lossDesc
}

// Collect implements prometheus.Collector.
func (c *receptionCollector) Collect(to chan<- prometheus.Metric) {
	lag, loss := map[string]float64{}, map[string]float64{}
	receptions := c.server.receptions()
	var paths []string
	for k := range receptions {
		paths = append(paths, k.Path)
	}
	c.labels.Retain(paths)
	for k, r := range receptions {
		label := strings.ToValidUTF8(k.Path, "\uFFFD")
		if c.server.cfg.Balancer.SourceTarget(k.Path) == "" {
			label = c.labels.Label(k.Path)
		}
		lag[label], loss[label] = max(lag[label], r.Lag), max(loss[label], r.LossRatio)
	}
	for label := range lag {
		to <- prometheus.MustNewConstMetric(lagDesc, prometheus.GaugeValue, lag[label], label)
		to <- prometheus.MustNewConstMetric(lossDesc, prometheus.GaugeValue, loss[label], label)
	}
}
