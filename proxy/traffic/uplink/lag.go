package uplink

import "time"

const (
	// onTime is the lag that counts as jitter, and minLag the one from which a stream needs the link to itself.
	onTime = 200 * time.Millisecond
	minLag = 500 * time.Millisecond
	// holdInterval is the time over which the effect of a hold is measured. The first interval does not count, since
	// paused transfers go on until their socket buffers are full.
	holdInterval = 2 * time.Second
	// maxHold is how long a hold lasts for a stream that gains from it, but still does not catch up.
	maxHold = 30 * time.Second
	// A lag that has stayed the same for settleTime is a step in the source's timestamps, or the drift of its clock.
	settleTime = time.Minute
	// An alert is raised for a stream that has been alertLag behind for alertDelay.
	alertLag   = 2 * time.Second
	alertDelay = 10 * time.Second
)

// A lagSample is the lag of a stream at one time.
type lagSample struct {
	at      time.Time
	current time.Duration
}

// lossSince returns the seconds of lag that each second has added. It is negative while the stream catches up.
func (s lagSample) lossSince(old lagSample) float64 {
	return float64(s.current-old.current) / float64(s.at.Sub(old.at))
}

// A lagDetector measures how far a stream is behind the clock, and decides whether background transfers should wait.
//
// A congested link and a slow encoder look alike, so a hold is also an experiment. If the stream does not gain from it,
// its loss is its own, and only a greater loss starts the next hold.
type lagDetector struct {
	lagSample
	zero        time.Time // when position 0 would have arrived without any delay
	rises       int       // successive samples with a growing lag; the bursts of a source cause only one
	firstRise   lagSample // of those
	settled     lagSample // since which the lag has hardly changed
	lateSince   time.Time // since when it exceeds alertLag
	hasKeptTime bool

	ownLoss   float64   // see lossSince
	vainHolds int       // each doubles the lag that starts the next
	expected  lagSample // the last one that ownLoss explains

	holdSince  time.Time // zero without a hold
	lossBefore float64   // before the hold
	checked    lagSample // at the start of the current holdInterval
}

// observeLag records that a position has arrived, and makes the link yield if a watched stream needs that.
// Scheduler.mu must be held.
func (st *Stream) observeLag(position time.Duration, arrived time.Time) {
	d := &st.lag
	if !arrived.After(d.at) { // silence is a matter for failover
		return
	}
	d.measure(position, arrived)
	if d.holdSince.IsZero() {
		d.detect(time.Since(st.scheduler.backgroundAt.Load()) < holdInterval)
	} else {
		d.review()
	}
	if d.holdSince.IsZero() || st.isLingering || st.isExcess {
		return
	}
	until := time.Now().Add(time.Second)
	st.scheduler.holdUntil.Store(until)
	if d.hasKeptTime {
		st.scheduler.shedUntil.Store(until)
	}
}

func (d *lagDetector) measure(position time.Duration, arrived time.Time) {
	zero := arrived.Add(-position)
	if arrived.Sub(d.settled.at) > settleTime {
		start := lagSample{at: arrived}
		*d = lagDetector{zero: zero, settled: start, expected: start, hasKeptTime: d.hasKeptTime}
	}
	if d.zero.Sub(zero) > onTime/2 { // a server's burst does not show that its encoder keeps time
		d.settled = lagSample{at: arrived}
	}
	if zero.Before(d.zero) {
		d.zero = zero
	}
	lag, before := zero.Sub(d.zero), d.current
	d.rises++
	if lag <= before {
		d.rises = 0
	}
	d.lagSample = lagSample{arrived, lag}
	if d.rises == 1 {
		d.firstRise = d.lagSample
	}
	if (lag - d.settled.current).Abs() > minLag {
		d.settled = d.lagSample
	}
	if steady := arrived.Sub(d.settled.at); steady > time.Second && lag < min(steady/50, onTime) {
		d.hasKeptTime, d.ownLoss, d.vainHolds = true, 0, 0
	}
	if lag < alertLag {
		d.lateSince = arrived
	}
}

// detect starts a hold if the stream has lost more time than it does by itself. hasRivals reports whether background
// transfers are running.
func (d *lagDetector) detect(hasRivals bool) {
	unexplained := d.current - d.expected.current - time.Duration(d.ownLoss*float64(d.at.Sub(d.expected.at)))
	switch {
	case unexplained <= 0, d.current < onTime:
		d.expected = d.lagSample
	case d.current < minLag, d.rises < 2:
	case unexplained > minLag<<min(d.vainHolds, 10)-onTime:
		d.holdSince, d.checked, d.lossBefore = d.at, d.lagSample, 0
		if hasRivals {
			d.lossBefore = min(d.lossSince(d.expected), d.lossSince(d.firstRise))
		}
	}
}

// review ends a hold when the stream has caught up, or does not gain from it.
func (d *lagDetector) review() {
	const noise = 0.03 // of a loss
	if d.current < onTime {
		d.holdSince, d.expected = time.Time{}, d.lagSample
		return
	}
	if d.at.Sub(d.checked.at) < holdInterval {
		return
	}
	loss, isFirst := d.lossSince(d.checked), d.checked.at.Equal(d.holdSince)
	d.checked = d.lagSample
	losesLess := noise < loss && loss < 0.6*d.lossBefore-noise
	switch {
	case isFirst, loss < -noise:
		return
	case !losesLess:
		d.vainHolds++
		d.hasKeptTime = false
	case d.at.Sub(d.holdSince) < maxHold:
		return
	}
	d.holdSince, d.expected, d.ownLoss = time.Time{}, d.lagSample, loss+noise
}
