// Package shed measures the load of the process, and decides when new viewers are refused.
package shed

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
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
	limits  []*overloadThreshold
	Measure func(now time.Time) Utilization // called once a second; may be replaced before Run
	log     *zap.Logger

	newLimits atomic.Pointer[Limits] // for the next update to apply; nil if unchanged
	last      atomic.Pointer[Utilization]
	state     atomic.Pointer[overloadState] // nil while not overloaded
}

// An overloadState records why and since when new viewers are refused.
type overloadState struct {
	since  time.Time
	reason string
}

// An overloadThreshold is an overload threshold with hysteresis, which keeps the node from flapping around its limit.
// Only Shedder.Run uses it.
type overloadThreshold struct {
	resource string
	limit    float64 // percent; 0 disables it
	usage    func(Utilization) float64
	over     bool
}

// New returns a shedder that refuses no viewer until Run has measured an overload.
func New(o Limits, log *zap.Logger) *Shedder {
	return &Shedder{
		limits: []*overloadThreshold{
			{resource: "cpu", limit: float64(o.CPU), usage: func(l Utilization) float64 { return l.CPU }},
			{resource: "memory", limit: float64(o.Memory), usage: func(l Utilization) float64 {
				return l.Memory
			}},
			{resource: "files", limit: float64(o.Files), usage: func(l Utilization) float64 {
				return l.Files
			}},
		},
		Measure: newSampler(),
		log:     log,
	}
}

// SetLimits replaces the limits, from the next sample on.
func (ls *Shedder) SetLimits(l Limits) { ls.newLimits.Store(&l) }

// Run samples resource usage once a second until ctx is done.
func (ls *Shedder) Run(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		ls.update(time.Now())
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (ls *Shedder) update(now time.Time) {
	if o := ls.newLimits.Swap(nil); o != nil {
		for i, percent := range []int{o.CPU, o.Memory, o.Files} {
			ls.limits[i].limit = float64(percent)
			ls.limits[i].over = ls.limits[i].over && percent > 0
		}
	}
	l := ls.Measure(now)
	ls.last.Store(&l)
	msg := ""
	for _, w := range ls.limits {
		percent := w.usage(l)
		if w.cross(percent) {
			ls.logTransition(w, percent)
		}
		if w.over && msg == "" {
			msg = fmt.Sprintf("%s at %.0f %% of at most %.0f", w.resource, percent, w.limit)
		}
	}
	ls.set(msg, now)
}

// cross compares a new usage measurement with the threshold, and reports whether the resource has become overloaded or
// has recovered.
func (t *overloadThreshold) cross(percent float64) bool {
	prev := t.over
	switch {
	case t.limit == 0:
	case percent >= t.limit:
		t.over = true
	case percent <= t.limit-min(shedHysteresis, t.limit/2):
		t.over = false
	}
	return t.over != prev
}

func (ls *Shedder) logTransition(w *overloadThreshold, percent float64) {
	what := []zap.Field{
		zap.String("of", w.resource), zap.Float64("percent", math.Round(percent)), zap.Float64("limit", w.limit),
	}
	if w.over {
		ls.log.Warn("overloaded, new viewers are refused", what...)
	} else {
		ls.log.Info("no longer overloaded", what...)
	}
}

func (ls *Shedder) set(msg string, now time.Time) {
	if msg == "" {
		ls.state.Store(nil)
		return
	}
	since := now
	if s := ls.state.Load(); s != nil {
		since = s.since
	}
	ls.state.Store(&overloadState{since, msg})
}

// Reason returns why the node is overloaded, or "" if it is not.
func (ls *Shedder) Reason() string {
	if s := ls.state.Load(); s != nil {
		return s.reason
	}
	return ""
}

// Ready returns an error once the node has been overloaded for unreadyDelay.
func (ls *Shedder) Ready() error {
	if s := ls.state.Load(); s != nil && time.Since(s.since) > unreadyDelay {
		return fmt.Errorf("overloaded: %s", s.reason)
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
