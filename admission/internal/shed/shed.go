// Package shed measures the load of the process, and decides when new viewers are refused.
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
)

// A Utilization is the process's use of each resource, as a percentage of what is available to it.
type Utilization struct{ CPU, Memory, Files float64 }

// Limits are the percentages of CPU, memory and file descriptors in use at which shedding starts. 0 disables a limit.
type Limits struct{ CPU, Memory, Files int }

// A Shedder refuses new viewers while the node is short of CPU, memory or file descriptors.
type Shedder struct {
	Measure func(now time.Time) Utilization // called once a second; may be replaced before Run
	log     *zap.Logger
	isOver  map[string]bool // by resource; used only by Run

	limits atomic.Pointer[Limits]
	last   atomic.Pointer[Utilization]
	state  atomic.Pointer[overloadState] // nil while not overloaded
}

// An overloadState records why and since when new viewers are refused.
type overloadState struct {
	since  time.Time
	reason string
}

// New returns a shedder that refuses no viewer until Run has measured an overload.
func New(o Limits, log *zap.Logger) *Shedder {
	ls := &Shedder{Measure: newSampler(), log: log, isOver: map[string]bool{}}
	ls.SetLimits(o)
	return ls
}

// SetLimits replaces the limits, from the next sample on.
func (ls *Shedder) SetLimits(l Limits) { ls.limits.Store(&l) }

// Run samples resource usage once a second until ctx is done.
func (ls *Shedder) Run(ctx context.Context) {
	ls.update(time.Now())
	for proxy.Sleep(ctx, time.Second) {
		ls.update(time.Now())
	}
}

func (ls *Shedder) update(now time.Time) {
	limits, used := ls.limits.Load(), ls.Measure(now)
	ls.last.Store(&used)
	reason := cmp.Or(
		ls.check("cpu", used.CPU, float64(limits.CPU)),
		ls.check("memory", used.Memory, float64(limits.Memory)),
		ls.check("files", used.Files, float64(limits.Files)),
	)
	if reason == "" {
		ls.state.Store(nil)
		return
	}
	since := now
	if s := ls.state.Load(); s != nil {
		since = s.since
	}
	ls.state.Store(&overloadState{since, reason})
}

// check compares the use of a resource with its limit, and describes the overload or returns "". The hysteresis keeps
// the node from flapping around the limit.
func (ls *Shedder) check(resource string, percent, limit float64) string {
	fields := []zap.Field{
		zap.String("of", resource), zap.Float64("percent", math.Round(percent)), zap.Float64("limit", limit),
	}
	switch wasOver := ls.isOver[resource]; {
	case limit == 0:
		ls.isOver[resource] = false
	case !wasOver && percent >= limit:
		ls.isOver[resource] = true
		ls.log.Warn("overloaded, new viewers are refused", fields...)
	case wasOver && percent <= limit-min(shedHysteresis, limit/2):
		ls.isOver[resource] = false
		ls.log.Info("no longer overloaded", fields...)
	}
	if !ls.isOver[resource] {
		return ""
	}
	return fmt.Sprintf("%s at %.0f %% of at most %.0f", resource, percent, limit)
}

// Reason returns why the node is overloaded, or "" if it is not.
func (ls *Shedder) Reason() string {
	if s := ls.state.Load(); s != nil {
		return s.reason
	}
	return ""
}

// IsOutOfFiles reports whether half of the descriptors above their limit are in use too. Then even current viewers get
// no new connection.
func (ls *Shedder) IsOutOfFiles() bool {
	used, limit := ls.last.Load(), ls.limits.Load().Files
	return used != nil && limit > 0 && used.Files >= float64(limit+100)/2
}

// Ready returns an error once the node has been overloaded for unreadyDelay.
func (ls *Shedder) Ready() error {
	if s := ls.state.Load(); s != nil && time.Since(s.since) > unreadyDelay {
		return &proxy.Refusal{Reason: proxy.Overloaded, Err: errors.New(s.reason)}
	}
	return nil
}

// A Status is the load shedder's part of the status JSON. Unknown values are omitted.
type Status struct {
	CPU      *float64 `json:"cpu_percent,omitempty"`    // of GOMAXPROCS, averaged over five seconds
	Memory   *float64 `json:"memory_percent,omitempty"` // of the cgroup limit, or else of physical memory
	Files    *float64 `json:"files_percent,omitempty"`  // of RLIMIT_NOFILE
	Shedding bool     `json:"shedding"`
	Why      string   `json:"why,omitempty"`
}

// Status returns the last sample, and the state of shedding.
func (ls *Shedder) Status() Status {
	var st Status
	if l := ls.last.Load(); l != nil {
		st.CPU, st.Memory, st.Files = roundPercent(l.CPU), roundPercent(l.Memory), roundPercent(l.Files)
	}
	if s := ls.state.Load(); s != nil {
		st.Shedding, st.Why = true, s.reason
	}
	return st
}

// roundPercent rounds a percentage to one decimal place. It returns nil for unknown.
func roundPercent(percent float64) *float64 {
	if percent < 0 {
		return nil
	}
	percent = math.Round(percent*10) / 10
	return &percent
}
