package origin

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"weir/passthrough/health"
	"weir/passthrough/internal/download"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
)

const originMetricPrefix = "weir_passthrough_origin_"

// metrics holds the counters summed over all origins. originCollector exports the per-origin metrics.
type metrics struct {
	dials, dialFailures, probes, probeFailures, ejections prometheus.Counter
	hedged                                                atomic.Uint64
	results                                               *outcome.OriginMetrics
}

func newMetrics(
	reg prometheus.Registerer, t *originTable, states *stream.StateTracker, downloads *download.Tracker,
) *metrics {
	factory := promauto.With(reg)
	counter := func(name, help string) prometheus.Counter {
		return factory.NewCounter(prometheus.CounterOpts{Name: originMetricPrefix + name + "_total", Help: help})
	}
	m := &metrics{
		results:       outcome.NewOriginMetrics(reg),
		dials:         counter("dials", "Connection attempts to origins on behalf of viewers."),
		dialFailures:  counter("dial_failures", "Failed connection attempts to origins on behalf of viewers."),
		probes:        counter("probes", "Health checks of origins."),
		probeFailures: counter("probe_failures", "Failed health checks of origins."),
		ejections:     counter("ejections", "Temporary ejections of origins after repeated failures."),
	}
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "weir_passthrough_hedged_total",
		Help: "Slow HTTP requests that a hedged request to another origin completed.",
	}, func() float64 { return float64(m.hedged.Load()) })
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "weir_passthrough_resumed_total",
		Help: "Interrupted HTTP responses that were resumed with a range request.",
	}, func() float64 { return float64(downloads.Resumed.Load()) })
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_passthrough_origin_sessions", Help: "Sessions and requests in progress at origins.",
	}, func() float64 { return float64(t.sessions()) })
	for _, state := range []string{health.Idle, health.Up, health.Down, health.Ejected} {
		factory.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "weir_passthrough_origins", Help: "Origins by health state.",
			ConstLabels: prometheus.Labels{"state": state},
		}, func() float64 { return float64(t.countInState(state)) })
	}
	reg.MustRegister(&originCollector{table: t, states: states})
	return m
}

// countInState returns the number of origins in the given health state.
func (t *originTable) countInState(state string) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for _, o := range t.allLocked() {
		o.health.EndEjection(now)
		if o.health.State() == state {
			n++
		}
	}
	return n
}

func (t *originTable) sessions() (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range t.allLocked() {
		n += o.sessions
	}
	return n
}

// An originCollector exports per-origin metrics. Configured origins always have their own label, even while down.
// Discovered origins get one within the limit of proxy.LabelLimiter. All addresses of a hostname share one label.
type originCollector struct {
	table           *originTable
	states          *stream.StateTracker
	discoveredNames proxy.LabelLimiter
}

func originDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(originMetricPrefix+name, help, []string{"origin", "source"}, nil)
}

var (
	originUp = originDesc("up",
		"1 while an origin is usable or draining; 0 while it is down or ejected, or its source has failed. "+
			"source is the path of a -source.")
	originInUse    = originDesc("in_use", "Sessions and requests in progress at an origin.")
	originRejected = originDesc("password_refused", "1 while a -source rejects the edge's credentials.")

	originMaintenance = originDesc("maintenance", "1 while an origin is drained, and others serve all of its paths.")
)

// originLabels holds the label values of the per-origin metrics.
type originLabels struct{ origin, source string }

// originTotals aggregates the origins that share the same labels.
type originTotals struct {
	up, rejected float64
	inUse        int

	addresses, inMaintenance int
}

// Describe implements [prometheus.Collector].
func (c *originCollector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{originUp, originInUse, originRejected, originMaintenance} {
		to <- d
	}
}

// Collect implements [prometheus.Collector]. It holds no lock while sending.
func (c *originCollector) Collect(to chan<- prometheus.Metric) {
	for l, s := range c.sums() {
		gauge := func(d *prometheus.Desc, value float64) {
			to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, l.origin, l.source)
		}
		gauge(originUp, s.up)
		gauge(originInUse, float64(s.inUse))
		if l.source != "" {
			gauge(originRejected, s.rejected)
		} else {
			gauge(originMaintenance, s.maintenance())
		}
	}
}

// maintenance returns 1 if all addresses are in maintenance, and otherwise 0.
func (t *originTotals) maintenance() float64 {
	if t.addresses > 0 && t.inMaintenance == t.addresses {
		return 1
	}
	return 0
}

func (c *originCollector) sums() map[originLabels]*originTotals {
	sums, active := map[originLabels]*originTotals{}, c.states.Active()
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	for _, cfg := range c.table.configs {
		l := originLabels{cfg.Name, cfg.Source}
		if cfg.Discovered {
			l.origin = c.discoveredNames.Label(cfg.Name)
		}
		s := sums[l]
		if s == nil {
			s = &originTotals{}
			sums[l] = s
		}
		for _, o := range c.table.origins[cfg] {
			s.add(o)
			s.addresses++
			if c.table.isInMaintenance(o) {
				s.inMaintenance++
			}
		}
		if status := active[cfg.Source]; status.State == stream.Failed {
			s.up = 0
			if status.Reason == stream.AuthFailed {
				s.rejected = 1
			}
		}
	}
	return sums
}

// add adds o to the totals. originTable.mu must be held.
func (t *originTotals) add(o *origin) {
	o.health.EndEjection(time.Now())
	t.inUse += o.sessions
	switch {
	case o.login.isRejected():
		t.rejected = 1
	case o.login.isFailing():
	case o.isUsable(), o.health.Usable() && o.agent.isDraining(): // a planned drain must not trigger an alert
		t.up = 1
	}
}
