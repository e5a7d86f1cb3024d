package flow

import (
	"time"

	"weir/proxy/format/rtp"
)

// A source's clock drifts from the wall clock, so the mapping from RTP timestamps to media time is corrected in small
// steps. Audio and video get the same correction, because timestamp normalization already keeps them in sync. Each
// other track gets its own.

// maxSlew is how far a track's mapping to media time may move between two sender reports. That is 0.5 ms per second,
// several times the error of a quartz clock.
const maxSlew = 2500 * time.Microsecond

// An arrivalDelayTracker measures how long after their media time a track's packets arrive. It keeps the minimum of
// each report interval, since network queuing only adds to the delay.
type arrivalDelayTracker struct {
	since              time.Time // arrival of the epoch's first packet
	minimum, baseline  time.Duration
	known, hasBaseline bool
}

// note records one packet's delay.
func (d *arrivalDelayTracker) note(delay time.Duration, now time.Time) {
	if d.since.IsZero() {
		d.since = now
	}
	if !d.known || delay < d.minimum {
		d.minimum, d.known = delay, true
	}
}

// drift returns how much the minimum delay has grown since the first interval, and starts a new interval. The first
// interval always has the full length, because many sources begin with a burst of cached media.
func (d *arrivalDelayTracker) drift(now time.Time) time.Duration {
	if !d.known || now.Sub(d.since) < reportInterval {
		return 0
	}
	d.known = false
	if !d.hasBaseline {
		d.baseline, d.hasBaseline = d.minimum, true
	}
	return d.minimum - d.baseline
}

// slew moves the tracks' clock mappings toward the origin's sender reports, or toward arrival time if those are not
// used.
func (c *mediaClock) slew(now time.Time) {
	var common time.Duration
	ref := c.reference()
	if ref != nil {
		common = c.slewOf(ref, now)
	}
	for _, t := range c.tracks {
		if !t.num.Started() {
			continue
		}
		t.anchor() // keeps timestamp differences small
		if t == ref || t.line != nil {
			t.At = t.At.Add(common)
		} else {
			t.At = t.At.Add(c.slewOf(t, now))
		}
	}
}

// slewOf returns the clock drift correction to apply now to t's mapping from RTP timestamps to media time. It is at
// most maxSlew in either direction.
func (c *mediaClock) slewOf(t *rtpTrackState, now time.Time) time.Duration {
	if !t.started {
		return 0
	}
	off := t.delay.drift(now)
	if c.fromOrigin && !t.origin.at.IsZero() {
		off = c.reportedOffset(t)
	}
	return min(max(off, -maxSlew), maxSlew)
}

// reportedOffset returns how far t's media time has drifted from the origin's clock, according to the newest RTCP
// sender report. The first report of a connection, or the first after the origin's clock was set, is only saved as the
// baseline in c.shift, and the result is 0.
func (c *mediaClock) reportedOffset(t *rtpTrackState) time.Duration {
	if !t.origin.fresh {
		return 0
	}
	t.origin.fresh = false
	reported, is := t.origin.at.Add(c.shift), t.Time(t.num.MapTimestamp(t.origin.ts))
	off := reported.Sub(is)
	switch {
	case c.shiftEpoch == c.epoch && off.Abs() < rtp.MaxTrackSkew:
		return off
	case c.shiftEpoch == c.epoch && t != c.reference(): // only this track's report is implausible
		return 0
	}
	c.shift, c.shiftEpoch = is.Sub(t.origin.at), c.epoch
	return 0
}
