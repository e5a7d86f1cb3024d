package shed

import (
	"slices"
	"time"
)

// A sudden crowd of continuous viewers is admitted at its measured cost: up to burstLoad of the limit if that serves
// all who wait, and otherwise up to partialLoad, since one interval may show a fifth less than the mean. A step at most
// multiplies the measured viewers by burstGrowth.
const (
	burstLoad   = 0.92
	partialLoad = 0.75
	burstGrowth = 4
)

// A baseline describes the edge before a crowd arrived.
type baseline struct {
	at       time.Time
	audience Audience
	usage    float64
	lull     float64 // the lowest usage of an interval, as between two keyframes
}

// nextBaseline errs toward a low usage, which makes the next crowd look more expensive.
func (h history) nextBaseline() baseline {
	now := h.latest()
	switch {
	case h.isSteady():
		usage := min(h.usage(shortWindow), h.usage(longWindow))
		lull := usage
		for i := len(h) - len(h.last(shortWindow)); i < len(h); i++ {
			lull = min(lull, h[:i+1].usage(interval))
		}
		return baseline{now.at, now.audience, usage, lull}
	case now.audience.Viewers < now.baseline.audience.Viewers/2: // a recorder may reconnect at once
		return baseline{at: now.at}
	}
	return now.baseline
}

// isSteady reports whether the audience has hardly changed during the last shortWindow, and no newcomer has waited.
func (h history) isSteady() bool {
	viewers := h.latest().audience.Viewers
	return !slices.ContainsFunc(h.last(shortWindow), func(s sample) bool {
		change := max(s.audience.Viewers-viewers, viewers-s.audience.Viewers)
		return s.waiting > 0 || change > viewers/10
	})
}

// burst returns the number of newcomers in a crowd of continuous viewers. Starts only make an estimate too low, so the
// highest one of the last shortWindow holds.
func (h history) burst(target float64) int {
	if h.delay(0) > maxDelay || h.usage(capacityWindow) >= h.limit(target) {
		return 0
	}
	var size int
	for i := len(h) - len(h.last(shortWindow)); i < len(h); i++ {
		size = max(size, h[:i+1].burstSize(target))
	}
	return size - h.latest().audience.Viewers
}

// burstSize returns the size to which the audience may grow, or 0. The rise in usage over the baseline leaves out the
// cost of the inputs. It is mostly noise until the crowd has doubled the audience.
func (h history) burstSize(target float64) int {
	now, base := h.latest(), h.latest().baseline
	playing := h.last(interval)[0].audience // distant viewers need a few round trips to start
	joined := float64(playing.Viewers - base.audience.Viewers)
	measured := float64(playing.Continuous - base.audience.Continuous)
	isMeasurable := measured > float64(base.audience.Viewers) && joined <= 1.25*measured
	if !isMeasurable || now.at.Sub(base.at) > burstTimeout {
		return 0
	}
	rise := h.usage(interval) - base.lull
	sizeAt := func(load float64) int {
		growth := float64(burstGrowth)
		if spare := load*h.limit(target) - base.usage; spare < burstGrowth*rise {
			growth = spare / rise
		}
		return playing.Viewers + int((growth-1)*measured)
	}
	size := sizeAt(partialLoad)
	if all := now.audience.Viewers + now.waiting; sizeAt(burstLoad) >= all {
		size = max(size, all)
	}
	return size
}
