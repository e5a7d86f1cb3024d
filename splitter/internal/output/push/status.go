package push

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
)

// Pushes returns the pushes that run, or are about to.
func (m *Manager) Pushes() (all []*Push) {
	for _, r := range *m.view.Load() {
		all = append(all, r.pushes...)
	}
	return all
}

// List describes the rules, first the configured ones. They are not summarized, so the status of each is that of the
// rule itself: paused, waiting, or failed if it cannot be applied.
func (m *Manager) List() (all []stream.Push) {
	for _, r := range *m.view.Load() {
		p := stream.Push{
			ID: r.ID, Server: serverOf(r.URL), Paused: r.Paused, PublishedOnly: r.PublishedOnly, Editable: r.isStored,
			PushStatus: stream.PushStatus{Path: r.Path, State: stream.PushWaiting},
		}
		if r.Target != nil {
			p.Server = r.Target.String()
		}
		if r.Paused {
			p.State = stream.PushPaused
		} else if r.err != nil {
			p.State, p.LastError = stream.PushFailed, r.err.Error()
		}
		for _, one := range r.pushes {
			p.Streams = append(p.Streams, one.Status())
		}
		all = append(all, p)
	}
	return all
}

// AddStatus implements live.StatusProvider.
func (m *Manager) AddStatus(st *live.Status) {
	for _, p := range m.Pushes() {
		state := "waits"
		if p.Status().State == stream.PushSending {
			state = "sends"
		}
		st.Pushes = append(st.Pushes, live.PushStatus{
			Path: p.Path, To: p.Target.String(), State: state, SentBytes: p.Bytes(),
		})
	}
}

var (
	stateDesc = prometheus.NewDesc("weir_push_state",
		"1 for the state of a push at this edge: paused, waiting, standby, connecting, sending or failed.",
		[]string{"push", "stream", "state"}, nil)
	sentDesc = prometheus.NewDesc("weir_push_sent_bytes_total",
		"Bytes that a push has sent.", []string{"push", "stream"}, nil)
	failuresDesc = prometheus.NewDesc("weir_push_failures_total",
		"Attempts of a push that have failed, and connections that have broken.", []string{"push", "stream"}, nil)
)

// Describe implements prometheus.Collector.
func (m *Manager) Describe(ch chan<- *prometheus.Desc) {
	ch <- stateDesc
	ch <- sentDesc
	ch <- failuresDesc
}

// Collect implements prometheus.Collector.
func (m *Manager) Collect(ch chan<- prometheus.Metric) {
	for _, p := range m.List() {
		if len(p.Streams) == 0 || p.State == stream.PushFailed {
			p.Streams = append(p.Streams, p.PushStatus)
		}
		seen := map[string]bool{} // paths that are not UTF-8 may share a label
		for _, s := range p.Streams {
			label := strings.ToValidUTF8(s.Path, "\uFFFD")
			if seen[label] {
				continue
			}
			seen[label] = true
			ch <- prometheus.MustNewConstMetric(stateDesc, prometheus.GaugeValue, 1, p.ID, label, string(s.State))
			ch <- prometheus.MustNewConstMetric(sentDesc, prometheus.CounterValue, float64(s.Bytes), p.ID, label)
			ch <- prometheus.MustNewConstMetric(failuresDesc, prometheus.CounterValue, float64(s.Failures), p.ID, label)
		}
	}
}
