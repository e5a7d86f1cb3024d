package admission

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/traffic/manifest"
)

// A refusalCounter counts refusals by reason, for both the metric and the status JSON.
type refusalCounter struct {
	metric *prometheus.CounterVec

	mu       sync.Mutex
	byReason map[proxy.Reason]uint64 // includes the pseudo-reason challenged
}

// challenged is the reason counted for a 401 sent to a request without credentials. It is never sent to clients.
const challenged proxy.Reason = "challenged"

// countRefusal counts err if it is not nil, and returns it as a *proxy.Refusal.
func (g *Gate) countRefusal(err error) error {
	if err == nil {
		return nil
	}
	r := proxy.Refused(err)
	reason := r.Reason
	if errors.Is(err, credentials.ErrChallenged) {
		reason = challenged
	}
	if reason == proxy.Overloaded && r != errGaveUp {
		g.shedder.NoteRefusal(fmt.Sprint(r.Err))
	}
	g.refusals.metric.WithLabelValues(string(reason)).Inc()
	g.refusals.mu.Lock()
	defer g.refusals.mu.Unlock()
	g.refusals.byReason[reason]++
	return r
}

func (g *Gate) registerMetrics(reg prometheus.Registerer) {
	g.refusals.byReason = map[proxy.Reason]uint64{}
	g.refusals.metric = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "weir_admission_refused_total", Help: "Refused viewers, requests and connections. The reason " +
			"challenged counts requests without credentials."}, []string{"reason"})
	for _, r := range []proxy.Reason{proxy.Full, proxy.NoBandwidth, proxy.Overloaded} {
		g.refusals.metric.WithLabelValues(string(r)) // increase() misses the burst with which a series begins
	}
	gauge := func(name, help string, f func(*viewerSlotTable) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
			g.slots.mu.Lock()
			defer g.slots.mu.Unlock()
			return f(g.slots)
		})
	}
	g.redirects.total = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "weir_admission_redirected_total", Help: "Requests that were redirected to another edge."})
	g.waits = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "weir_admission_wait_seconds", Help: "Waits of new viewers and of their handshakes for CPU.",
		Buckets: []float64{0.5, 1, 2, 4, 8, 16}})
	reg.MustRegister(g.refusals.metric, g.redirects.total, g.waits,
		gauge("weir_admission_viewers", "Admitted viewers that count at this edge.", func(l *viewerSlotTable) float64 {
			return float64(l.counted)
		}),
		gauge("weir_admission_needed_bits_per_second", "Bandwidth reserved for admitted viewers.",
			func(l *viewerSlotTable) float64 { return float64(l.reserved) }),
		gauge("weir_admission_sent_bits_per_second", "Measured egress to admitted viewers, without downloads.",
			func(l *viewerSlotTable) float64 { return float64(l.egress) }),
	)
}

// A gateStatus is the admission section of the status JSON.
type gateStatus struct {
	Viewers     int                        `json:"viewers"`
	Publishers  int                        `json:"publishers,omitempty"` // part of Viewers, since they take slots
	RTSP        int                        `json:"viewers_rtsp"`
	HTTP        int                        `json:"viewers_http"`
	Classes     map[string]int             `json:"viewers_by_class,omitempty"`
	Clients     int                        `json:"clients"`
	Streams     int                        `json:"streams"`
	Subjects    int                        `json:"subjects"`
	Needed      proxy.BitRate              `json:"needed_bits_per_second"`
	Sent        proxy.BitRate              `json:"sent_bits_per_second"`
	Downloads   proxy.BitRate              `json:"download_bits_per_second"` // not part of Sent
	Refused     map[proxy.Reason]uint64    `json:"refused_total"`
	Connections int                        `json:"connections"`
	Banned      int                        `json:"banned_addresses"`
	Tables      map[string]tableSizeStatus `json:"tables"`
	Pressure    any                        `json:"pressure"`
	Others      *clusterStatus             `json:"other_edges,omitempty"`
	Guests      int                        `json:"guests,omitempty"` // served here, but counted at another edge
}

// A tableSizeStatus is the current and maximum size of a table that clients can grow.
type tableSizeStatus struct {
	Entries int `json:"entries"`
	Max     int `json:"most"`
}

// A clusterStatus is the combined usage of the other edges, in the status JSON.
type clusterStatus struct {
	Edges   int           `json:"edges"`
	Viewers int           `json:"viewers"`
	Needed  proxy.BitRate `json:"needed_bits_per_second"`
}

// Status implements proxy.Part.
func (g *Gate) Status() any {
	s := g.slots.status()
	s.Connections, _ = g.connections.len()
	var watched int
	watched, s.Banned = g.bans.len()
	folders, variants, maxVariants := g.streams.Len()
	s.Tables = map[string]tableSizeStatus{
		"viewers over http":    {s.HTTP + s.Guests, maxHTTPSlots},
		"addresses for a ban":  {watched, maxBans},
		"addresses banned":     {s.Banned, maxBans},
		"banned elsewhere":     {g.bans.remoteLen(time.Now()), maxRemoteBans},
		"addresses with rates": {g.policy().rates.len(), maxRateBuckets},
		"folders of playlists": {folders, manifest.MaxSubfolders},
		"variants":             {variants, maxVariants},
	}
	if known := g.policy().credentials; known != nil {
		n, high := known.CacheSize()
		s.Tables["verified credentials"] = tableSizeStatus{n, high}
	}
	s.Pressure = g.shedder.Status()
	g.refusals.mu.Lock()
	defer g.refusals.mu.Unlock()
	s.Refused = maps.Clone(g.refusals.byReason)
	return s
}

func (st *viewerSlotTable) status() gateStatus {
	st.mu.Lock()
	defer st.mu.Unlock()
	guests := len(st.slots) - st.counted
	s := gateStatus{Viewers: st.counted, HTTP: len(st.http) - guests, RTSP: len(st.slots) - len(st.http),
		Publishers: st.publishers, Guests: guests,
		Clients: len(st.clients), Streams: len(st.streams), Subjects: len(st.subjects),
		Needed: st.reserved, Sent: st.egress, Downloads: st.downloadEgress}
	if len(st.o.Classes) > 0 {
		s.Classes = map[string]int{}
		for _, p := range st.slots {
			if p.isCounted {
				s.Classes[st.o.Classes.nameOf(p.class)]++
			}
		}
	}
	if a := st.remote; a.edges > 0 {
		s.Others = &clusterStatus{a.edges, st.clusterViewers() - st.counted, a.need}
	}
	return s
}
