// Package shed measures the load of the process, and decides when new viewers wait or are refused.
//
// Memory and file descriptors have watermarks. The CPU has a controller, which turns what is left of it into tokens for
// new viewers and for their handshakes. docs/design/admission.md explains it.
package shed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

const (
	shedHysteresis = 5                // percentage points below the limit at which shedding stops
	unreadyDelay   = 10 * time.Second // shedding must last this long to fail readiness, to avoid flapping
	unknown        = -1.0             // a Utilization value that has not been or cannot be measured

	// A sample that is starvedDelay late shows that the process cannot keep its own timeouts.
	starvedDelay = 500 * time.Millisecond
)

// A Utilization is the process's use of each resource, as a percentage of what is available to it.
type Utilization struct{ Memory, Files float64 }

// Limits are the percentages of CPU, memory and file descriptors in use at which shedding starts. 0 disables a limit.
type Limits struct{ CPU, Memory, Files int }

// A Shedder paces new viewers by the remaining CPU, and refuses them while the node is short of memory or file
// descriptors. Its functions may be set before Run.
type Shedder struct {
	Measure    func(now time.Time) Utilization // called once a second
	MeasureCPU func(now time.Time) CPUSample
	Audience   func() Audience

	Viewers    Queue // a new viewer takes a token
	Handshakes Queue // so does the connection of an unknown client

	report reporter
	limits atomic.Pointer[Limits]
	state  atomic.Pointer[state]

	// Used only by Run.
	isOver     map[string]bool // by resource
	history    history
	measuredAt time.Time
}

// A state is the result of a sample.
type state struct {
	Utilization
	cpu             float64   // percent
	shortage        string    // of memory or file descriptors
	cpuShortage     string    // why newcomers are being refused for lack of CPU
	overloadedSince time.Time // zero unless this process's own load leaves no room at all
	dueAt           time.Time // of the next sample
	starvedAt       time.Time
}

// New returns a shedder that delays and refuses no viewer before Run.
func New(o Limits, log *zap.Logger) *Shedder {
	ls := &Shedder{
		Measure: newSampler(), MeasureCPU: newCPUSampler(), Audience: func() Audience { return Audience{} },
		report: reporter{log: log}, isOver: map[string]bool{},
	}
	ls.SetLimits(o)
	ls.state.Store(&state{Utilization: Utilization{unknown, unknown}, cpu: unknown})
	ls.open()
	return ls
}

// SetLimits replaces the limits, from the next sample on.
func (ls *Shedder) SetLimits(l Limits) { ls.limits.Store(&l) }

// Run samples resource usage until ctx is done.
func (ls *Shedder) Run(ctx context.Context) {
	ls.update(time.Now())
	for proxy.Sleep(ctx, interval) {
		ls.update(time.Now())
	}
}

func (ls *Shedder) update(now time.Time) {
	limits, s := ls.limits.Load(), *ls.state.Load()
	if now.Sub(ls.measuredAt) >= time.Second {
		s.Utilization, ls.measuredAt = ls.Measure(now), now
	}
	s.shortage = cmp.Or(
		ls.check("memory", s.Memory, float64(limits.Memory)),
		ls.check("files", s.Files, float64(limits.Files)),
	)
	next := sample{at: now, late: s.lateness(now), audience: ls.Audience()} // before the workers catch up in MeasureCPU
	next.waiting = ls.waiting()
	next.cpu = ls.MeasureCPU(now)
	ls.history = ls.history.add(next)
	if next.late+next.cpu.Delay > starvedDelay {
		s.starvedAt = now
	}
	s.dueAt = time.Now().Add(interval)
	ls.report.update(now, max(ls.Viewers.longestWait(), ls.Handshakes.longestWait()))
	isSaturated := ls.pace(&s, float64(limits.CPU))
	switch {
	case s.shortage == "" && !isSaturated:
		s.overloadedSince = time.Time{}
	case s.overloadedSince.IsZero():
		s.overloadedSince = now
	}
	ls.state.Store(&s)
}

// pace refills the queues, and updates the CPU's part of s. It reports whether this process itself has used up the
// target, which is in percent.
func (ls *Shedder) pace(s *state, target float64) (isSaturated bool) {
	h, latest := ls.history, ls.history.latest()
	s.cpu, s.cpuShortage = unknown, ""
	if latest.cpu.Allowed > 0 {
		s.cpu = 100 * h.usage(longWindow) / latest.cpu.Allowed
	}
	if target == 0 || s.cpu == unknown {
		ls.open()
		return false
	}
	newcomers := h.newcomers(target / 100)
	allFit := h.mayFit(target / 100)
	mayRefuse := h.isOverloaded(target/100) && !h.mayBatch(target/100)
	for _, q := range []*Queue{&ls.Viewers, &ls.Handshakes} {
		q.allFit.Store(allFit)
		q.mayRefuse.Store(mayRefuse)
	}
	// Handshakes run ahead, since some clients open two connections, and some request no stream.
	ls.Handshakes.refill(max(2*newcomers-ls.Viewers.Len(), 0) + h.spareHandshakes())
	ls.Viewers.refill(newcomers)

	isSaturated = s.cpu >= target && h.room(target/100) == 0
	isNearTarget := ls.isOver["cpu"] && s.cpu > lowWatermark(target)
	ls.isOver["cpu"] = isSaturated || isNearTarget || ls.Viewers.isRefusing() || ls.Handshakes.isRefusing()
	if ls.isOver["cpu"] {
		s.cpuShortage = fmt.Sprintf("cpu at %.0f %% of at most %.0f, with a queueing delay of %v",
			s.cpu, target, h.delay(longWindow).Round(time.Millisecond))
	}
	return isSaturated
}

func (ls *Shedder) waiting() int { return ls.Viewers.Len() + ls.Handshakes.Len() }

// open switches pacing off until the next sample.
func (ls *Shedder) open() {
	ls.Viewers.refill(unlimited)
	ls.Handshakes.refill(unlimited)
}

// check compares the use of a resource with its limit, and describes the overload or returns "". The hysteresis keeps
// the node from flapping around the limit.
func (ls *Shedder) check(resource string, percent, limit float64) string {
	isOver := percent >= limit || ls.isOver[resource] && percent > lowWatermark(limit)
	ls.isOver[resource] = isOver && limit > 0
	if !ls.isOver[resource] {
		return ""
	}
	return fmt.Sprintf("%s at %.0f %% of at most %.0f", resource, percent, limit)
}

func lowWatermark(limit float64) float64 { return limit - min(shedHysteresis, limit/2) }

// NoteRefusal records that a viewer or a connection has been refused for lack of a resource.
func (ls *Shedder) NoteRefusal(why string) { ls.report.noteRefusal(why) }

// Shortage returns why all new viewers are refused without a wait, or "" if they are not.
func (ls *Shedder) Shortage() string { return ls.state.Load().shortage }

// Reason returns why the node is overloaded, or "" if it is not.
func (ls *Shedder) Reason() string { return ls.state.Load().reason() }

func (s *state) reason() string { return cmp.Or(s.cpuShortage, s.shortage) }

// IsStarved reports whether the process has recently run so late that a timeout may be its own fault.
func (ls *Shedder) IsStarved() bool {
	s := ls.state.Load()
	return s.lateness(time.Now()) > starvedDelay || time.Since(s.starvedAt) < longWindow
}

// lateness returns by how much the next sample is overdue.
func (s *state) lateness(now time.Time) time.Duration {
	if s.dueAt.IsZero() {
		return 0
	}
	return max(now.Sub(s.dueAt), 0)
}

// HasFreeMemory reports whether less than 60% of the memory is in use, or that is unknown.
func (ls *Shedder) HasFreeMemory() bool { return ls.state.Load().Memory < 60 }

// IsOutOfFiles reports whether half of the descriptors above their limit are in use too. Then even current viewers get
// no new connection.
func (ls *Shedder) IsOutOfFiles() bool {
	used, limit := ls.state.Load(), ls.limits.Load().Files
	return limit > 0 && used.Files >= float64(limit+100)/2
}

// Ready returns an error once the node has been overloaded for unreadyDelay.
func (ls *Shedder) Ready() error {
	if s := ls.state.Load(); !s.overloadedSince.IsZero() && time.Since(s.overloadedSince) > unreadyDelay {
		return &proxy.Refusal{Reason: proxy.Overloaded, Err: errors.New(s.reason())}
	}
	return nil
}

// A Status is the load shedder's part of the status JSON. Unknown values are omitted.
type Status struct {
	CPU      *float64 `json:"cpu_percent,omitempty"`    // of GOMAXPROCS, averaged over five seconds
	Memory   *float64 `json:"memory_percent,omitempty"` // of the fullest cgroup, or else of physical memory
	Files    *float64 `json:"files_percent,omitempty"`  // of RLIMIT_NOFILE
	Shedding bool     `json:"shedding"`
	Why      string   `json:"why,omitempty"`
	Waiting  int      `json:"waiting,omitempty"`      // viewers and handshakes
	Wait     float64  `json:"wait_seconds,omitempty"` // the longest of the last ten seconds
}

// Status returns the last sample, and the state of shedding.
func (ls *Shedder) Status() Status {
	s := ls.state.Load()
	refusedFor, wait := ls.report.recent()
	why := cmp.Or(s.reason(), refusedFor)
	return Status{
		CPU: roundPercent(s.cpu), Memory: roundPercent(s.Memory), Files: roundPercent(s.Files),
		Shedding: why != "", Why: why, Waiting: ls.waiting(), Wait: wait.Round(time.Millisecond).Seconds(),
	}
}

// roundPercent rounds a percentage to one decimal place. It returns nil for unknown.
func roundPercent(percent float64) *float64 {
	if percent < 0 {
		return nil
	}
	percent = math.Round(percent*10) / 10
	return &percent
}
