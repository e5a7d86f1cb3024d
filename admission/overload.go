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
	shedHysteresis = 5                // percentage points below its limit at which shedding ends
	unreadyDelay   = 10 * time.Second // of shedding, before balancers are told: they must not flap
	unknown        = -1.0             // of a load: it cannot be measured here, or not yet
)

// A load is what this process uses of what it may, in percent.
type resourceUsage struct{ cpu, memory, files float64 }

// pressure sheds new viewers while this node is short of something. Those who
// are in stay.
type loadShedder struct {
	limits  []*watermark
	measure func(now time.Time) resourceUsage // called each second
	log     *zap.Logger

	newOptions atomic.Pointer[Options] // other limits, for the next look; nil for none
	last       atomic.Pointer[resourceUsage]
	state      atomic.Pointer[overloadState] // nil while nobody is
}

// A shedding is why and since when new viewers are refused.
type overloadState struct {
	since  time.Time
	reason string
}

// A watermark is crossed upwards at its limit and downwards some points below,
// or viewers would be let in and refused in turns. It is run's alone.
type watermark struct {
	resource string
	limit    float64 // percent; 0 for none
	usage    func(resourceUsage) float64
	over     bool
}

// newPressure sheds nobody before run.
func newLoadShedder(o *Options, log *zap.Logger) *loadShedder {
	return &loadShedder{
		limits: []*watermark{
			{resource: "cpu", limit: float64(o.ShedCPU), usage: func(l resourceUsage) float64 { return l.cpu }},
			{resource: "memory", limit: float64(o.ShedMemory), usage: func(l resourceUsage) float64 { return l.memory }},
			{resource: "files", limit: float64(o.ShedFiles), usage: func(l resourceUsage) float64 { return l.files }},
		},
		measure: newSampler(),
		log:     log,
	}
}

// run measures each second until ctx is done.
func (p *loadShedder) run(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		p.update(time.Now())
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (p *loadShedder) update(now time.Time) {
	if o := p.newOptions.Swap(nil); o != nil {
		for i, percent := range []int{o.ShedCPU, o.ShedMemory, o.ShedFiles} {
			p.limits[i].limit = float64(percent)
			p.limits[i].over = p.limits[i].over && percent > 0
		}
	}
	l := p.measure(now)
	p.last.Store(&l)
	msg := ""
	for _, w := range p.limits {
		percent := w.usage(l)
		if w.cross(percent) {
			p.logTransition(w, percent)
		}
		if w.over && msg == "" {
			msg = fmt.Sprintf("%s at %.0f %% of at most %.0f", w.resource, percent, w.limit)
		}
	}
	p.set(msg, now)
}

// cross reports whether w is crossed, one way or the other.
func (w *watermark) cross(percent float64) bool {
	prev := w.over
	switch {
	case w.limit == 0:
	case percent >= w.limit:
		w.over = true
	case percent <= w.limit-min(shedHysteresis, w.limit/2):
		w.over = false
	}
	return w.over != prev
}

func (p *loadShedder) logTransition(w *watermark, percent float64) {
	what := []zap.Field{zap.String("of", w.resource), zap.Float64("percent", math.Round(percent)), zap.Float64("limit", w.limit)}
	if w.over {
		p.log.Warn("overloaded, new viewers are refused", what...)
	} else {
		p.log.Info("no longer overloaded", what...)
	}
}

func (p *loadShedder) set(msg string, now time.Time) {
	if msg == "" {
		p.state.Store(nil)
		return
	}
	since := now
	if s := p.state.Load(); s != nil {
		since = s.since
	}
	p.state.Store(&overloadState{since, msg})
}

// check is nil while new viewers may come.
func (p *loadShedder) check() error {
	s := p.state.Load()
	if s == nil {
		return nil
	}
	return refuseWithRetry(proxy.Overloaded, s.reason, 5*time.Second, 10*time.Second)
}

// ready is why not, once new viewers have been refused for over ten seconds.
func (p *loadShedder) ready() error {
	if s := p.state.Load(); s != nil && time.Since(s.since) > unreadyDelay {
		return fmt.Errorf("overloaded: %s", s.reason)
	}
	return nil
}

// pressureStatus is pressure in the status page. What is not known is left out.
type overloadStatus struct {
	CPU      *float64 `json:"cpu_percent,omitempty"`    // of GOMAXPROCS, over five seconds
	Memory   *float64 `json:"memory_percent,omitempty"` // of the control group's, or else of the machine's
	Files    *float64 `json:"files_percent,omitempty"`  // of RLIMIT_NOFILE
	Shedding bool     `json:"shedding"`
	Why      string   `json:"why,omitempty"`
}

func (p *loadShedder) status() overloadStatus {
	var st overloadStatus
	if l := p.last.Load(); l != nil {
		st.CPU, st.Memory, st.Files = roundPercent(l.cpu), roundPercent(l.memory), roundPercent(l.files)
	}
	if s := p.state.Load(); s != nil {
		st.Shedding, st.Why = true, s.reason
	}
	return st
}

// known is a percentage to one decimal place, nil for unknown.
func roundPercent(percent float64) *float64 {
	if percent < 0 {
		return nil
	}
	percent = math.Round(percent*10) / 10
	return &percent
}
