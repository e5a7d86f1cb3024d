package flow

import (
	"time"

	"weir/proxy/rtp"
)

// settleTime is how long a flow waits for the origin's sender reports before it
// makes its own from the times of arrival. A flow never changes over later. The
// first viewer is to have reports within a second of PLAY.
const settleTimeout = 900 * time.Millisecond

// A mediaClock is the one clock of all tracks of a flow, over all lives of its
// source. Media time runs with the wall clock of arrival, or with the origin's
// clock if its reports came in time.
type mediaClock struct {
	tracks     []*track  // those that lead first: pictures, then sound
	arrival    time.Time // of the present life's first packet; zero before it
	media      time.Time // its media time
	settled    bool      // reports may go out
	fromOrigin bool      // media time is the origin's
	epoch      int

	shift      time.Duration // media time minus the origin's clock, in the present life
	shiftEpoch int           // the life that shift is of
	offsets    [8]wallOffset // newest first
}

// source tells that another life of the source begins.
func (c *mediaClock) newEpoch() {
	c.arrival = time.Time{}
	for _, t := range c.tracks {
		t.started, t.open = false, false
		t.lastInput, t.origin = inputHeader{}, originReport{}
		t.delay = arrivalDelay{}
	}
}

// maxPush is by how much a gap may grow for the sake of one track that had come further
// than the others.
const maxGapExtension = time.Second

// begin numbers the first packet of a track in this life so that all tracks go
// on after the same gap, and none before its last packet is over.
func (c *mediaClock) startTrack(t *track, pkt []byte, now time.Time) {
	if c.arrival.IsZero() {
		c.arrival, c.media = now, c.now(now)
		c.epoch++
	}
	at := c.media.Add(now.Sub(c.arrival))
	if (c.hasReferenceStarted() || t == c.reference()) && now.Sub(c.arrival) > driftAge {
		at = c.now(now)
	}
	if reported, ok := c.reportedTime(t, rtp.Timestamp(pkt)); ok && reported.Sub(at).Abs() < rtp.MaxTrackSkew {
		at = reported
	}
	seq, ts := rtp.Seq(pkt), rtp.Timestamp(pkt)
	switch {
	case !t.num.Started():
		t.At, t.TS = at, ts
		t.num.Begin(seq, ts, ts)
	case t.data && now.Sub(t.arrived) > longSilence:
		t.num.Begin(seq, ts, t.Timestamp(at))
	default:
		c.media = c.media.Add(min(t.num.Splice(&t.ClockMapping, &t.pace, seq, ts, at), maxGapExtension))
	}
	t.started = true
}

// said is the media time of a track's time stamp by what the origin has reported
// of it and of one that has begun: a source that starts with the past of one track
// and the present of another relates them by its reports only.
func (c *mediaClock) reportedTime(t *track, inTS uint32) (time.Time, bool) {
	for _, o := range c.tracks {
		if o == t || !o.started || o.origin.at.IsZero() || t.origin.at.IsZero() {
			continue
		}
		ntp := t.origin.at.Add(t.Duration(inTS - t.origin.ts))
		return o.Time(o.num.MapTimestamp(o.origin.ts)).Add(ntp.Sub(o.origin.at)), true
	}
	return time.Time{}, false
}

// aged is how old a life is whose media time may have drifted away from the wall clock's:
// what begins then begins where the others are by now.
const driftAge = time.Minute

// leads reports whether the track that media time is taken from has begun in this life.
func (c *mediaClock) hasReferenceStarted() bool {
	t := c.reference()
	return t != nil && t.started
}

// leader is the track that media time is taken from, nil before the first packet.
func (c *mediaClock) reference() *track {
	for _, t := range c.tracks {
		if t.num.Started() {
			return t
		}
	}
	return nil
}

// begun is how many tracks there have been packets of in the present life.
func (c *mediaClock) countStarted() (n int) {
	for _, t := range c.tracks {
		if t.started {
			n++
		}
	}
	return n
}

// now is the media time: that of the leading track's last packet, and the time since then
// by the wall clock. Before the first packet it is the wall clock itself.
func (c *mediaClock) now(now time.Time) time.Time {
	t := c.reference()
	if t == nil {
		return now
	}
	_, last := t.num.Last()
	return t.Time(last).Add(now.Sub(t.arrived))
}

// settle decides once whether the origin's reports relate the tracks, or their
// arrival does. It reports whether reports may go out.
func (c *mediaClock) settle(now time.Time) bool {
	if c.settled || c.arrival.IsZero() {
		return c.settled
	}
	late := c.epoch > 1 || now.Sub(c.arrival) >= settleTimeout
	if c.epoch == 1 && c.hasOriginReports(late) {
		c.adoptOriginClock()
		c.settled, c.fromOrigin, c.shiftEpoch = true, true, 1
	}
	c.settled = c.settled || late
	return c.settled
}

// reported reports whether the origin has related all tracks, plausibly. When it
// is late, those that are silent so far (metadata may be so for ever) do not count.
func (c *mediaClock) hasOriginReports(late bool) bool {
	var first time.Duration
	related := 0
	for _, t := range c.tracks {
		if late && !t.started {
			continue
		}
		if t.origin.at.IsZero() || !t.started {
			return false
		}
		off := t.origin.at.Sub(t.Time(t.num.MapTimestamp(t.origin.ts)))
		if related++; related == 1 {
			first = off
		}
		if d := off - first; d > rtp.MaxTrackSkew || d < -rtp.MaxTrackSkew {
			return false
		}
	}
	return related > 0
}

// adopt moves all anchors, and media time with them, to the origin's reports.
func (c *mediaClock) adoptOriginClock() {
	for _, t := range c.tracks {
		if !t.started {
			continue
		}
		ref := t.num.MapTimestamp(t.origin.ts)
		shift := t.origin.at.Sub(t.Time(ref))
		t.At, t.TS = t.origin.at, ref
		if !c.settled {
			c.media, c.settled = c.media.Add(shift), true
		}
	}
}

// A tie is media time minus the wall clock's, as reports have it from a moment on.
type wallOffset struct {
	since time.Time // zero for none
	off   time.Duration
}

// tie relates media time to the wall clock for the reports until the next tie. It
// may move: what a report relates are media time and time stamps.
func (c *mediaClock) recordOffset(now time.Time) {
	copy(c.offsets[1:], c.offsets[:])
	c.offsets[0] = wallOffset{now, c.now(now).Sub(now)}
}

// reportAt is the media time that a report made now is of.
func (c *mediaClock) reportAt(now time.Time) time.Time {
	if c.offsets[0].since.IsZero() {
		return c.now(now)
	}
	return now.Add(c.offsets[0].off)
}

// sent is when the report went out that a receiver names by last, false if that
// was none of the latest.
func (c *mediaClock) reportSentAt(last uint32, now time.Time) (time.Time, bool) {
	until := now
	for _, t := range c.offsets {
		if t.since.IsZero() {
			break
		}
		at := now.Add(-rtp.SinceCompactNTP(last, now.Add(t.off)))
		if !at.Before(t.since.Add(-time.Millisecond)) && !at.After(until.Add(time.Millisecond)) {
			return at, true
		}
		until = t.since
	}
	return time.Time{}, false
}

// report makes a sender report of a track as of now.
func (c *mediaClock) report(t *track, now time.Time) rtp.SenderReport {
	t.anchor()
	at := c.reportAt(now)
	return rtp.SenderReport{SSRC: t.num.SSRC, Time: at, RTP: t.Timestamp(at), Packets: t.packets, Octets: t.octets}
}
