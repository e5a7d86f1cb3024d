package origin

import (
	"time"

	"weir/passthrough/report"
)

// reportedOriginState is the state of an origin as reported by its agent or set by an operator. The zero value means
// that there is neither. originTable.mu guards it.
type reportedOriginState struct {
	node                             string // name of the agent; empty if there is none
	draining, unreachable, unhealthy bool
	adminDrain, sharedDrain          bool // drained through the admin API, at this edge or at all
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
func (r *reportedOriginState) update(f report.DiscoveredOrigin, now time.Time) {
	r.node, r.capacity = f.Node, f.Capacity
	r.draining, r.unreachable, r.unhealthy = f.Draining || f.Gone, f.Silent, f.Unwell
	switch {
	case f.Report == nil || f.Report.Uncounted:
		r.hasCount = false
	case !r.hasCount || *f.Report != r.report || now.Sub(r.reportedAt) >= maxReportInterval:
		// r.opened counts the sessions opened since the last report, so only a new report may reset it. The same report
		// can be passed in repeatedly; it is known to be new only if it differs or enough time has passed.
		r.report, r.hasCount, r.reportedAt, r.opened = *f.Report, true, now, 0
	}
	if r.report.Load = 0; f.Report != nil {
		r.report.Load = f.Report.Load
	}
}

// load returns the origin's session count across all edges. ok is false if the count is unknown.
func (r *reportedOriginState) load() (n int, ok bool) {
	return r.report.Sessions + r.opened, r.hasCount
}

// rejectsSessions reports whether the origin is draining or its agent considers it unhealthy.
func (r *reportedOriginState) rejectsSessions() bool { return r.isDraining() || r.unhealthy }

// isDraining reports whether the agent or an operator has taken the origin out of rotation.
func (r *reportedOriginState) isDraining() bool { return r.draining || r.isDrainedByAPI() }

func (r *reportedOriginState) isDrainedByAPI() bool { return r.adminDrain || r.sharedDrain }

// isDeprioritized reports whether the origin should get new sessions only when no other origin can take them.
func (r *reportedOriginState) isDeprioritized() bool {
	return r.unreachable || r.node != "" && r.report.Load >= fullLoad
}

// label returns the state as shown in the status and the log, or "" if there is nothing to show.
func (r *reportedOriginState) label() string {
	switch {
	case r.isDrainedByAPI():
		return "draining"
	case r.node == "":
		return ""
	case r.draining:
		return "draining"
	case r.unhealthy:
		return "unwell"
	case r.unreachable:
		return "silent"
	}
	return "ready"
}

// fillStatus copies the agent's data into s.
func (r *reportedOriginState) fillStatus(s *OriginStatus, now time.Time) {
	s.Agent, s.Word = r.node, r.label()
	if r.isDrainedByAPI() {
		s.DrainedBy = append(s.DrainedBy, "operator")
	}
	if r.node == "" {
		return
	}
	if r.draining {
		s.DrainedBy = append(s.DrainedBy, "agent")
	}
	s.IsAgentLost = r.unreachable
	load := r.report.Load
	s.Load = &load
	if r.hasCount {
		n := r.report.Sessions
		s.Counted, s.Reported = &n, now.Sub(r.reportedAt).Seconds()
	}
}
