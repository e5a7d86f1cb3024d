package timeline

import "time"

// period is the time over which arrival delays are measured. It is the same for all tracks, so that a network stall
// affects them equally.
const period = time.Second

// A delayRange holds the extremes of a track's arrival delay, which is arrival time minus media time. The minimum
// marks the live edge, since queuing only adds to the delay.
type delayRange struct {
	least, most time.Duration
	known       bool
}

func (r delayRange) union(o delayRange) delayRange {
	switch {
	case !r.known:
		return o
	case !o.known:
		return r
	}
	return delayRange{min(r.least, o.least), max(r.most, o.most), true}
}

// A delayWindow holds a track's recent arrival delays.
type delayWindow struct {
	current, previous delayRange    // previous is the last period that had packets
	pastJitter        time.Duration // decays with each period
}

func (w *delayWindow) note(d time.Duration) { w.current = w.current.union(delayRange{d, d, true}) }

func (w *delayWindow) least() time.Duration { return w.current.union(w.previous).least }

// jitter returns how much the delay has varied of late. It is large for a source that sends in bursts, whose arrival
// times say little.
func (w *delayWindow) jitter() time.Duration {
	r := w.current.union(w.previous)
	return max(r.most-r.least, w.pastJitter)
}

// endPeriod starts a new period if one is due.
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
			*w = delayWindow{previous: w.current, pastJitter: w.jitter() * 3 / 4}
		}
	}
}
