package agent

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/passthrough/health"
	"weir/passthrough/report"
	"weir/proxy"
)

// Status is the agent's section of /status.json.
type Status struct {
	Draining bool            `json:"draining"`
	Services []ServiceStatus `json:"services"`

	Sessions *int          `json:"sessions"` // connections to the services; nil if they cannot be counted
	Capacity int           `json:"capacity,omitempty"`
	Rate     proxy.BitRate `json:"sent_bits_per_second"`
	CPU      float64       `json:"cpu"`      // busy fraction of CPU time
	Pressure float64       `json:"pressure"` // fraction of time in which a task waited for the CPU
	Load     float64       `json:"load"`     // utilization of the busiest resource
	Trouble  string        `json:"measuring_error,omitempty"`

	Told   *report.Report `json:"told"` // last published report; nil before the first
	ToldAt time.Time      `json:"told_at,omitzero"`
	Check  string         `json:"agent_check,omitempty"` // current response to HAProxy agent checks
}

// ServiceStatus is the state of one service in /status.json.
type ServiceStatus struct {
	Proto       string    `json:"proto"`
	Addr        string    `json:"addr"`
	State       string    `json:"state"` // idle (not probed yet), up or down
	Since       time.Time `json:"since,omitzero"`
	Sessions    int       `json:"sessions"`
	LastError   string    `json:"last_error,omitempty"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
	Probe       string    `json:"probe"` // kind of probe
	Probes      uint64    `json:"probes"`
	Failures    uint64    `json:"probe_failures"`
	Took        float64   `json:"last_probe_s"`
}

// Status implements [proxy.Part].
func (a *Agent) Status() any {
	s := Status{Services: []ServiceStatus{}, Capacity: a.opts.Capacity}
	if a.checkListener != nil {
		s.Check = a.checkLine()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	s.Draining, s.Trouble, s.ToldAt = a.draining, a.measureErr, a.reportedAt
	m := a.host
	s.Rate, s.CPU, s.Pressure, s.Load = m.rate, m.cpu, m.pressure, a.load()
	if m.counted {
		s.Sessions = &m.sessions
	}
	if !a.reportedAt.IsZero() {
		last := a.lastReport
		s.Told = &last
	}
	for _, w := range a.services {
		s.Services = append(s.Services, w.status())
	}
	return s
}

// status returns the service's entry for /status.json. Agent.mu must be held.
func (m *monitoredService) status() ServiceStatus {
	s := ServiceStatus{
		Proto: m.Proto, Addr: m.Addr, State: health.Idle, Since: m.since, Sessions: m.connections,
		LastError: m.lastErr, LastErrorAt: m.lastErrAt, Probe: m.kind, Probes: m.probes, Failures: m.failures,
		Took: m.probeDuration.Seconds(),
	}
	if m.health.Known {
		s.State = m.health.State()
	}
	return s
}

// register registers the agent's metrics.
func (a *Agent) register(reg prometheus.Registerer) {
	gauge := func(name, help string, labels prometheus.Labels, value func() float64) {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "weir_passthrough_agent_" + name,
			Help: help, ConstLabels: labels}, func() float64 {
			a.mu.Lock()
			defer a.mu.Unlock()
			return value()
		}))
	}
	gauge("sessions", "Connections to the origin's services.", nil, func() float64 {
		return float64(a.host.sessions)
	})
	gauge("sent_bytes_per_second", "Outgoing traffic of the origin's host.", nil, func() float64 {
		return float64(a.host.rate) / 8
	})
	gauge("load_ratio", "Utilization of the origin's host, from 0 to 1.", nil, func() float64 { return a.load() })
	gauge("draining", "1 while the origin is out of rotation.", nil, func() float64 { return oneIf(a.draining) })
	for _, w := range a.services {
		gauge("service_up", "1 while the service passes its health check.", prometheus.Labels{"proto": w.Proto},
			func() float64 { return oneIf(w.isHealthy()) })
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
