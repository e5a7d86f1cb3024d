package agent

import (
	"math"
	"time"

	"weir/passthrough/report"
	"weir/proxy"
)

// drainTTL is the lifetime of a report from a draining origin. It is longer than report.TTL, so that killing the agent
// does not put the origin back in rotation.
const drainTTL = 10 * time.Minute

// significantChange is the change in load, or relative change in connections, that triggers an immediate report.
const significantChange = 0.1

// report builds the current report. a.mu must be held.
func (a *Agent) report() report.Report {
	r := report.Report{
		Sessions: a.host.sessions, Rate: a.host.rate, Load: a.load(),
		Draining: a.draining, Uncounted: !a.host.counted,
	}
	for _, s := range a.services {
		if s.isHealthy() {
			r.Well |= s.bit
		}
	}
	return r
}

// load returns the utilization of the busiest resource, from 0 to 1. a.mu must be held.
func (a *Agent) load() float64 {
	load := max(a.host.cpu, a.host.pressure/2) // halved, because pressure rises early on hosts with few CPUs
	if a.opts.Capacity > 0 {
		load = max(load, float64(a.host.sessions)/float64(a.opts.Capacity))
	}
	if a.opts.Bandwidth > 0 {
		load = max(load, float64(a.host.rate)/float64(a.opts.Bandwidth))
	}
	return min(load, 1)
}

// isReportDue reports whether the last report is too old or the measurements have changed significantly.
func (a *Agent) isReportDue(now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if now.Sub(a.reportedAt) >= reportInterval-measureInterval/2 {
		return true
	}
	r := a.report()
	sessions := math.Abs(float64(r.Sessions - a.lastReport.Sessions))
	return math.Abs(r.Load-a.lastReport.Load) >= significantChange ||
		sessions >= significantChange*float64(max(a.lastReport.Sessions, 1))
}

// publish sends the current report to the edges.
func (a *Agent) publish(now time.Time) {
	a.mu.Lock()
	r := a.report()
	a.lastReport, a.reportedAt = r, now
	a.mu.Unlock()
	ttl := report.TTL
	if r.Draining {
		ttl = drainTTL
	}
	a.peers.Tell(report.Topic, r.Append(nil), ttl)
}

// hostStats is the latest measurement of the host.
type hostStats struct {
	sessions int // connections to the services
	counted  bool
	rate     proxy.BitRate
	cpu      float64 // busy fraction of CPU time
	pressure float64 // fraction of time in which a task waited for the CPU
}
