package timeline

import "time"

// period is the length of one measurement of arrival delay (arrival time minus media time). It is the same for all
// tracks, so that a network stall affects them equally.
const period = time.Second

// An arrivalDelayRange holds the extremes of a track's arrival delay, which is arrival time minus media time. The
// minimum marks the live edge, since queuing only adds to the delay.
type arrivalDelayRange struct {
	least, most time.Duration
	known       bool
}

func (r arrivalDelayRange) union(o arrivalDelayRange) arrivalDelayRange {
	switch {
	case !r.known:
		return o
	case !o.known:
		return r
	}
	return arrivalDelayRange{min(r.least, o.least), max(r.most, o.most), true}
}

// An arrivalDelayWindow holds a track's recent arrival delays.
type arrivalDelayWindow struct {
	current, previous arrivalDelayRange // previous is the last period that had packets
	pastJitter        time.Duration     // decays with each period
}

func (w *arrivalDelayWindow) note(d time.Duration) {
	w.current = w.current.union(arrivalDelayRange{d, d, true})
}

func (w *arrivalDelayWindow) least() time.Duration { return w.current.union(w.previous).least }

// jitter returns how much the arrival delay has varied recently. It is large for a source that sends in bursts, whose
// arrival times are unreliable.
func (w *arrivalDelayWindow) jitter() time.Duration {
	r := w.current.union(w.previous)
	return max(r.most-r.least, w.pastJitter)
}

// endPeriod ends the current period of arrival delay measurements and starts a new one, if a full period has passed.
func (n *Normalizer) endPeriod(now time.Time) {
	if now.Sub(n.periodStart).Abs() < period {
		return
	}
	n.periodStart = now
	for _, t := range n.tracks[1:] {
		t.measureSkew(now)
	}
	for _, t := range n.tracks {
		if w := &t.delays; w.current.known {
			*w = arrivalDelayWindow{previous: w.current, pastJitter: w.jitter() * 3 / 4}
		}
	}
}
