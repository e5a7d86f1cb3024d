package admission

import (
	"context"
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
	unknown        = -1.0             // a resourceUtilization value that has not been or cannot be measured
)

// A resourceUtilization is the process's use of each resource, as a percentage of what is available to it.
type resourceUtilization struct{ cpu, memory, files float64 }

// A loadShedder refuses new viewers while the node is short of CPU, memory or file descriptors.
type loadShedder struct {
	limits  []*overloadThreshold
	measure func(now time.Time) resourceUtilization // called once a second
	log     *zap.Logger

	newOptions atomic.Pointer[Options] // limits for the next update to apply; nil if unchanged
	last       atomic.Pointer[resourceUtilization]
	state      atomic.Pointer[overloadState] // nil while not overloaded
}

// An overloadState records why and since when new viewers are refused.
type overloadState struct {
	since  time.Time
	reason string
}

// An overloadThreshold is an overload threshold with hysteresis, which keeps the node from flapping around its limit.
// Only loadShedder.run uses it.
type overloadThreshold struct {
	resource string
	limit    float64 // percent; 0 disables it
	usage    func(resourceUtilization) float64
	over     bool
}

// newLoadShedder returns a shedder that refuses no viewer until run has measured an overload.
func newLoadShedder(o *Options, log *zap.Logger) *loadShedder {
	return &loadShedder{
		limits: []*overloadThreshold{
			{resource: "cpu", limit: float64(o.ShedCPU), usage: func(l resourceUtilization) float64 { return l.cpu }},
			{resource: "memory", limit: float64(o.ShedMemory), usage: func(l resourceUtilization) float64 {
				return l.memory
			}},
			{resource: "files", limit: float64(o.ShedFiles), usage: func(l resourceUtilization) float64 {
				return l.files
			}},
		},
		measure: newSampler(),
		log:     log,
	}
}

// run samples resource usage once a second until ctx is done.
func (ls *loadShedder) run(ctx context.Context) {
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

func (ls *loadShedder) update(now time.Time) {
	if o := ls.newOptions.Swap(nil); o != nil {
		for i, percent := range []int{o.ShedCPU, o.ShedMemory, o.ShedFiles} {
			ls.limits[i].limit = float64(percent)
			ls.limits[i].over = ls.limits[i].over && percent > 0
		}
	}
	l := ls.measure(now)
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

func (ls *loadShedder) logTransition(w *overloadThreshold, percent float64) {
	what := []zap.Field{
		zap.String("of", w.resource), zap.Float64("percent", math.Round(percent)), zap.Float64("limit", w.limit),
	}
	if w.over {
		ls.log.Warn("overloaded, new viewers are refused", what...)
	} else {
		ls.log.Info("no longer overloaded", what...)
	}
}

func (ls *loadShedder) set(msg string, now time.Time) {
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

// check returns a refusal while the node is overloaded.
func (ls *loadShedder) check() error {
	s := ls.state.Load()
	if s == nil {
		return nil
	}
	return refuseWithRetry(proxy.Overloaded, s.reason, 5*time.Second, 10*time.Second)
}

// ready returns an error once the node has been overloaded for unreadyDelay.
func (ls *loadShedder) ready() error {
	if s := ls.state.Load(); s != nil && time.Since(s.since) > unreadyDelay {
		return fmt.Errorf("overloaded: %s", s.reason)
	}
	return nil
}

// An overloadStatus is the load shedder's part of the status JSON. Unknown values are omitted.
type overloadStatus struct {
	CPU      *float64 `json:"cpu_percent,omitempty"`    // of GOMAXPROCS, averaged over five seconds
	Memory   *float64 `json:"memory_percent,omitempty"` // of the cgroup limit, or else of physical memory
	Files    *float64 `json:"files_percent,omitempty"`  // of RLIMIT_NOFILE
	Shedding bool     `json:"shedding"`
	Why      string   `json:"why,omitempty"`
}

func (ls *loadShedder) status() overloadStatus {
	var st overloadStatus
	if l := ls.last.Load(); l != nil {
		st.CPU, st.Memory, st.Files = roundPercent(l.cpu), roundPercent(l.memory), roundPercent(l.files)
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
