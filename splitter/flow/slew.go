package flow

import (
	"time"

	"weir/proxy/rtp"
)

// The clocks of a source run apart: its sound from its picture, and both from the
// wall clock. Time stamps stay as they come, so reports have to follow, or players
// lose their sync over hours. They follow slowly: a step is heard and seen.

// maxSlew is by how much a track's relation to media time may move between two
// reports: 0.5 ms a second, several times what quartz is off.
const maxSlew = 2500 * time.Microsecond

// A lateness is how much later than their media time packets arrive: the least of
// all since the last report, since waiting on the way only adds to it.
type arrivalDelay struct {
	since              time.Time // the first packet of a life
	minimum, baseline  time.Duration
	known, hasBaseline bool
}

// note takes a packet.
func (l *arrivalDelay) note(d time.Duration, now time.Time) {
	if l.since.IsZero() {
		l.since = now
	}
	if !l.known || d < l.minimum {
		l.minimum, l.known = d, true
	}
}

// drift is by how much later packets come than in the beginning; the next
// interval begins. The beginning is as long as other intervals, however soon the
// first report is: many sources send some of their past at once.
func (l *arrivalDelay) drift(now time.Time) time.Duration {
	if !l.known || now.Sub(l.since) < reportInterval {
		return 0
	}
	l.known = false
	if !l.hasBaseline {
		l.baseline, l.hasBaseline = l.minimum, true
	}
	return l.minimum - l.baseline
}

// slew moves the tracks towards where the origin's reports put them, or their
// arrival if there are none.
func (c *mediaClock) slew(now time.Time) {
	for _, t := range c.tracks {
		if !t.started {
			continue
		}
		t.anchor() // differences must stay small
		off := t.delay.drift(now)
		if c.fromOrigin && !t.origin.at.IsZero() {
			off = c.reportedOffset(t)
		}
		t.At = t.At.Add(min(max(off, -maxSlew), maxSlew))
	}
}

// reportedOff is by how much the origin's newest report has a track later than
// media time has it. The first report of a life only says how far the origin's
// clock is from media time; so does one after that clock was set.
func (c *mediaClock) reportedOffset(t *track) time.Duration {
	if !t.origin.fresh {
		return 0
	}
	t.origin.fresh = false
	reported, is := t.origin.at.Add(c.shift), t.Time(t.num.MapTimestamp(t.origin.ts))
	off := reported.Sub(is)
	switch {
	case c.shiftEpoch == c.epoch && off.Abs() < rtp.MaxTrackSkew:
		return off
	case c.shiftEpoch == c.epoch && t != c.reference(): // it is this track that is strange
		return 0
	}
	c.shift, c.shiftEpoch = is.Sub(t.origin.at), c.epoch
	return 0
}
