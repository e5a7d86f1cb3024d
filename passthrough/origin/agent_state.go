package origin

import (
	"time"

	"weir/passthrough/report"
)

// reportedOriginState is the state of an origin as reported by its agent or set by an operator. The zero value means
// that there is neither. Balancer.mu guards it.
type reportedOriginState struct {
	node                             string // name of the agent; empty if there is none
	draining, unreachable, unhealthy bool
	adminDrain                       bool // drained through the admin API
	capacity                         int  // session limit; 0 if unknown
	report                           report.Report
	hasCount                         bool // report.Sessions is valid
	reportedAt                       time.Time
	opened                           int // sessions that this edge has opened since the report
}

// maxReportInterval is the longest interval between an agent's reports. Once it has passed, a report is treated as a
// fresh measurement even if its values equal those of the previous report.
const maxReportInterval = 3 * time.Second

// fullLoad is the host load at which an origin becomes the last choice for new sessions.
const fullLoad = 0.95

// update applies the latest discovery data.
func (a *reportedOriginState) update(f report.DiscoveredOrigin, now time.Time) {
	a.node, a.capacity = f.Node, f.Capacity
	a.draining, a.unreachable, a.unhealthy = f.Draining || f.Gone, f.Silent, f.Unwell
	switch {
	case f.Report == nil || f.Report.Uncounted:
		a.hasCount = false
	case !a.hasCount || *f.Report != a.report || now.Sub(a.reportedAt) >= maxReportInterval:
		// a.opened counts the sessions opened since the last report, so only a new report may reset it. The same report
		// can be passed in repeatedly; it is known to be new only if it differs or enough time has passed.
		a.report, a.hasCount, a.reportedAt, a.opened = *f.Report, true, now, 0
	}
	if a.report.Load = 0; f.Report != nil {
		a.report.Load = f.Report.Load
	}
}

// load returns the origin's session count across all edges. ok is false if the count is unknown.
func (a *reportedOriginState) load() (n int, ok bool) {
	return a.report.Sessions + a.opened, a.hasCount
}

// rejectsSessions reports whether the origin is draining or its agent considers it unhealthy.
func (a *reportedOriginState) rejectsSessions() bool { return a.isDraining() || a.unhealthy }

// isDraining reports whether the agent or an operator has taken the origin out of rotation.
func (a *reportedOriginState) isDraining() bool { return a.draining || a.adminDrain }

// isDeprioritized reports whether the origin should get new sessions only when no other origin can take them.
func (a *reportedOriginState) isDeprioritized() bool {
	return a.unreachable || a.node != "" && a.report.Load >= fullLoad
}

// label returns the state as shown in the status and the log, or "" if there is nothing to show.
func (a *reportedOriginState) label() string {
	switch {
	case a.adminDrain:
		return "draining"
	case a.node == "":
		return ""
	case a.draining:
		return "draining"
	case a.unhealthy:
		return "unwell"
	case a.unreachable:
		return "silent"
	}
	return "ready"
}

// fillStatus copies the agent's data into s.
func (a *reportedOriginState) fillStatus(s *OriginStatus, now time.Time) {
	s.Agent, s.Word = a.node, a.label()
	if a.node == "" {
		return
	}
	load := a.report.Load
	s.Load = &load
	if a.hasCount {
		n := a.report.Sessions
		s.Counted, s.Reported = &n, now.Sub(a.reportedAt).Seconds()
	}
}
