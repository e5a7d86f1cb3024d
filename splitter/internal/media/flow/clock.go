package flow

import (
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/timeline"
)

// settleTimeout is how long a flow waits for the origin's sender reports before it synchronizes its tracks by arrival
// time instead. The choice is final. It is under a second so that the first viewer gets sender reports within a second
// of PLAY.
const settleTimeout = 900 * time.Millisecond

// A mediaClock is the common clock of a flow's tracks. It continues across epochs; an epoch is one connection to a
// source. Media time follows the origin's clock if its sender reports arrived in time, and arrival time otherwise.
type mediaClock struct {
	tracks     []*rtpTrackState // in order of clock priority: video, audio, data
	arrival    time.Time        // arrival time of the epoch's first packet; zero before it
	media      time.Time        // media time of that packet
	settled    bool             // the time source is chosen, so sender reports may be sent
	fromOrigin bool             // media time follows the origin's sender reports
	gained     time.Duration    // how much further than the elapsed time the epochs have moved media time
	epoch      int
	normalizer timeline.StreamNormalizer
	timeline   streamTimeline

	shift      time.Duration      // media time minus the origin's clock
	shiftEpoch int                // the epoch in which shift was measured
	offsets    [8]wallClockOffset // newest first
}

// maxDemuxDelay is how late the last frame of a demuxed epoch may be. A later one has waited in the demuxer until the
// source returned, and would hide the outage.
const maxDemuxDelay = 250 * time.Millisecond

// demuxDelay returns how long the last frame of a track has waited in the demuxer, or 0. t may be nil.
func (c *mediaClock) demuxDelay(t *rtpTrackState) time.Duration {
	isDemuxed := c.normalizer.HasOneClock && t != nil && t.line != nil
	if !isDemuxed || t.line.Lateness() <= maxDemuxDelay {
		return 0
	}
	return t.line.Lateness()
}

// newEpoch resets the per-connection state when the source reconnects.
func (c *mediaClock) newEpoch() {
	c.arrival = time.Time{}
	for _, t := range c.tracks {
		t.started, t.open = false, false
		t.lastInput, t.origin = sourceRTPHeader{}, originSenderReport{}
		t.delay = arrivalDelayTracker{}
		if t.line != nil {
			t.arrived = t.arrived.Add(-c.demuxDelay(t))
			t.line.Stop()
		}
	}
}

// maxGapExtension limits how much one track can lengthen the timestamp gap at a source reconnect. A track needs a
// longer gap if its timestamps had run ahead of the other tracks'.
const maxGapExtension = time.Second

// startTrack computes the offsets that keep a track's sequence numbers and timestamps continuous across source
// connections. pkt is the track's first packet on this connection. All tracks resume after the same timestamp gap, and
// none overlaps its previous packet. Players keep a gap that is too long as delay, so the next one makes up for it.
func (c *mediaClock) startTrack(t *rtpTrackState, pkt []byte, now time.Time) {
	if c.arrival.IsZero() {
		c.arrival, c.media = now, c.now(now).Add(-c.gained)
		c.epoch++
	}
	at := c.media.Add(now.Sub(c.arrival))
	if age := now.Sub(c.arrival); c.hasReferenceStarted() && age > lateStart || t == c.reference() && age > driftAge {
		at = c.now(now)
	}
	if now.Before(t.gaplessUntil) {
		_, last := t.num.Last()
		at = t.Time(last + t.pace.Step())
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
		due := c.now(now)
		later := t.num.Splice(&t.ClockMapping, &t.pace, seq, ts, at)
		c.media = c.media.Add(min(later, maxGapExtension))
		if t == c.reference() {
			c.gained = min(max(c.gained+at.Sub(due)+later, 0), maxGapExtension)
		}
	}
	t.started = true
}

// reportedTime returns the media time of t's source timestamp inTS. It uses the origin's sender reports to relate t to
// a track that has already started. Arrival times would give the wrong sync when a source starts with cached video and
// live audio.
func (c *mediaClock) reportedTime(t *rtpTrackState, inTS uint32) (time.Time, bool) {
	for _, o := range c.tracks {
		if o == t || !o.started || o.origin.at.IsZero() || t.origin.at.IsZero() {
			continue
		}
		ntp := t.origin.at.Add(t.Duration(inTS - t.origin.ts))
		return o.Time(o.num.MapTimestamp(o.origin.ts)).Add(ntp.Sub(o.origin.at)), true
	}
	return time.Time{}, false
}

// Media time drifts from the wall clock. A track whose first packet arrives long after the source connected therefore
// starts at the current media time. The threshold is driftAge for the reference track, which drives media time, and
// lateStart for a track that starts after it.
const (
	lateStart = 2 * time.Second
	driftAge  = time.Minute
)

// hasReferenceStarted reports whether the track that drives media time has sent a packet on the current source
// connection.
func (c *mediaClock) hasReferenceStarted() bool {
	t := c.reference()
	return t != nil && t.started
}

// reference returns the track that drives media time, or nil before the first packet.
func (c *mediaClock) reference() *rtpTrackState {
	for _, t := range c.tracks {
		if t.num.Started() {
			return t
		}
	}
	return nil
}

// countStarted returns the number of tracks that have sent a packet on the current source connection.
func (c *mediaClock) countStarted() (n int) {
	for _, t := range c.tracks {
		if t.started {
			n++
		}
	}
	return n
}

// now returns the current media time: that of the reference track's last packet plus the wall time since it arrived.
// Before the first packet it returns the wall clock.
func (c *mediaClock) now(now time.Time) time.Time {
	t := c.reference()
	if t == nil {
		return now
	}
	_, last := t.num.Last()
	return t.Time(last).Add(now.Sub(t.arrived))
}

// settle chooses, once, whether tracks are synchronized by the origin's sender reports or by arrival time. It reports
// whether the choice has been made.
func (c *mediaClock) settle(now time.Time) bool {
	if c.settled || c.arrival.IsZero() {
		return c.settled
	}
	late := c.epoch > 1 || now.Sub(c.arrival) >= settleTimeout
	if c.epoch == 1 && c.hasOriginReports(late) {
		c.adoptOriginClock()
		c.settled, c.fromOrigin, c.shiftEpoch = true, true, 1
	}
	if c.settled = c.settled || late; c.settled {
		c.normalizer.Settle(c.fromOrigin)
	}
	return c.settled
}

// hasOriginReports reports whether the origin has sent sender reports for all tracks, and they agree within
// rtp.MaxTrackSkew. If late is set, tracks without packets are ignored, because a metadata track may never send any.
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

// adoptOriginClock sets each track's mapping from RTP timestamps to time to the one in the origin's RTCP sender report.
// The flow's media time then follows the origin's clock.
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

// A wallClockOffset records how far the flow's media clock was ahead of the wall clock at time since. Later RTCP sender
// reports add it to the wall clock to get their NTP time.
type wallClockOffset struct {
	since time.Time // zero if unset
	off   time.Duration
}

// recordOffset measures and saves how far the flow's media clock is ahead of the wall clock. The next RTCP sender
// reports add this offset to the wall clock to get their NTP time. A changed offset is harmless, because a report's RTP
// timestamp is computed from that same time.
func (c *mediaClock) recordOffset(now time.Time) {
	copy(c.offsets[1:], c.offsets[:])
	c.offsets[0] = wallClockOffset{now, c.now(now).Sub(now)}
}

// reportAt returns the media time to put in a sender report that is built now.
func (c *mediaClock) reportAt(now time.Time) time.Time {
	if c.offsets[0].since.IsZero() {
		return c.now(now)
	}
	return now.Add(c.offsets[0].off)
}

// reportSentAt returns the wall time at which the sender report with the given LSR value was built. It returns false if
// that was not one of the recent reports.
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

// report returns a track's current sender report.
func (c *mediaClock) report(t *rtpTrackState, now time.Time) rtp.SenderReport {
	t.anchor()
	at := c.reportAt(now)
	return rtp.SenderReport{SSRC: t.num.SSRC, Time: at, RTP: t.Timestamp(at), Packets: t.packets, Octets: t.octets}
}
