package origin

import (
	"time"

	"weir/passthrough/report"
)

// A word is what an origin's agent says of it, and an operator. The zero word says nothing. The
// balancer's lock guards it.
type agentState struct {
	node                             string // the agent's name; "" for none
	draining, unreachable, unhealthy bool
	adminDrain                       bool // an operator drains it: see Admin
	capacity                         int  // 0 for not known
	report                           report.Report
	hasCount                         bool // the report counts
	reportedAt                       time.Time
	opened                           int // sessions of this edge that the report may not have yet
}

// What agents say is told at least so often; a report is as good as new for so long.
const maxReportInterval = 3 * time.Second

// fullLoad is the load of a machine from which on it gets new sessions last.
const fullLoad = 0.95

// update takes what is found of an origin.
func (a *agentState) update(f report.DiscoveredOrigin, now time.Time) {
	a.node, a.draining, a.unreachable, a.unhealthy, a.capacity = f.Node, f.Draining || f.Gone, f.Silent, f.Unwell, f.Capacity
	switch {
	case f.Report == nil || f.Report.Uncounted:
		a.hasCount = false
	case !a.hasCount || *f.Report != a.report || now.Sub(a.reportedAt) >= maxReportInterval:
		// One that says the same as before may be the same: sessions that were opened
		// since are counted on until it must be a new one.
		a.report, a.hasCount, a.reportedAt, a.opened = *f.Report, true, now, 0
	}
	if a.report.Load = 0; f.Report != nil {
		a.report.Load = f.Report.Load
	}
}

// load is how many sessions the origin has, all edges' together; ok is false if that
// is not known.
func (a *agentState) load() (n int, ok bool) { return a.report.Sessions + a.opened, a.hasCount }

// refuses reports whether its own word is that nobody new is to go there.
func (a *agentState) rejectsSessions() bool { return a.isDraining() || a.unhealthy }

// leaves reports whether it drains.
func (a *agentState) isDraining() bool { return a.draining || a.adminDrain }

// comesLast reports whether new sessions go there only if they cannot go elsewhere.
func (a *agentState) isDeprioritized() bool {
	return a.unreachable || a.node != "" && a.report.Load >= fullLoad
}

// says is the word for people, "" if there is none.
func (a *agentState) label() string {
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

// status fills in what a word has for the status page.
func (a *agentState) fillStatus(s *OriginStatus, now time.Time) {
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
