package timeline

import "time"

// period is the length of one measurement of arrival delay (arrival time minus media time). It is the same for all
// tracks, so that a network stall affects them equally.
const period = time.Second

// steadyJitter is the most jitter that a track may have for its arrival times to show a drift.
const steadyJitter = 70 * time.Millisecond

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

// An arrivalDelayWindow holds a track's recent arrival delays, without those of B-frames. It stores them minus their
// trend, the part that is due to the drift of the track's clock, which would otherwise look like jitter.
type arrivalDelayWindow struct {
	current, previous arrivalDelayRange // previous is the last period that had packets
	isRecent          bool              // previous is the period before current
	wasSteady         bool              // previous had packets throughout, and little jitter
	isEstimated       bool              // see StreamNormalizer.NoteEstimatedArrivals
	covered           time.Duration     // media time in the current period
	pastJitter        time.Duration     // decays with each period

	baseTrend    time.Duration // the trend at baseTime
	baseTime     time.Time
	drift        float64 // how much faster the local clock runs than the track's
	driftSamples int     // periods that drift is averaged over, up to maxDriftSamples
}

const maxDriftSamples = 6

// trend returns the arrival delay that the track's drift has added up to a time.
func (w *arrivalDelayWindow) trend(now time.Time) time.Duration {
	return w.baseTrend + scale(now.Sub(w.baseTime), w.drift)
}

// note records the delay d, minus the trend, of a timestamp that is step later than the one before it. After a pause,
// its earliness counts as drift, if drift can explain it.
func (w *arrivalDelayWindow) note(d, step, earliness time.Duration) {
	if step > 2*period && w.jitter() < steadyJitter && earliness.Abs() < scale(step, maxDrift) {
		w.baseTrend, d = w.baseTrend-earliness, d+earliness
	}
	w.current, w.covered = w.current.union(arrivalDelayRange{d, d, true}), w.covered+step
}

// endPeriod updates the drift, and starts a new period.
func (w *arrivalDelayWindow) endPeriod(now time.Time) {
	if w.isRecent = w.current.known; !w.isRecent {
		return
	}
	both, change := w.current.union(w.previous), w.current.least-w.previous.least
	w.pastJitter, w.baseTrend, w.baseTime = max(both.most-both.least, w.pastJitter*3/4), w.trend(now), now
	isSteady := w.covered > period/2 && w.current.most-w.current.least < steadyJitter
	if isSteady && change.Abs() < steadyJitter {
		w.pastJitter = 0 // earlier jitter was a stall, and not a source that sends in bursts
		if w.wasSteady {
			w.driftSamples = min(w.driftSamples+1, maxDriftSamples)
			w.drift += float64(change) / float64(max(period, w.covered)) / float64(w.driftSamples)
			w.drift = min(max(w.drift, -maxDrift), maxDrift)
		}
	}
	w.previous, w.current, w.covered, w.wasSteady = w.current, arrivalDelayRange{}, 0, isSteady
}

func (w *arrivalDelayWindow) least() time.Duration { return w.current.union(w.previous).least }

// floor returns the arrival delay at the live edge, with the trend up to the last period.
func (w *arrivalDelayWindow) floor() time.Duration { return w.least() + w.baseTrend }

// jitter returns how much the arrival delay has varied recently. It is large for a source that sends in bursts, whose
// arrival times are unreliable.
func (w *arrivalDelayWindow) jitter() time.Duration {
	r := w.current.union(w.previous)
	return max(r.most-r.least, w.pastJitter)
}

// showsDrift reports whether the arrival times are precise enough to measure a drift within seconds.
func (w *arrivalDelayWindow) showsDrift() bool { return !w.isEstimated && w.jitter() < steadyJitter }

// endPeriod ends the current period of arrival delay measurements and starts a new one, if a full period has passed.
func (n *StreamNormalizer) endPeriod(now time.Time) {
	if now.Sub(n.periodStart).Abs() < period {
		return
	}
	n.periodStart = now
	for _, t := range n.tracks {
		t.delays.endPeriod(now)
		t.runs.endPeriod()
	}
	for _, t := range n.tracks[1:] {
		t.measureSkew(now)
	}
}
