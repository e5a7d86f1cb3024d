package timeline

import (
	"time"

	"weir/proxy/format/rtp"
)

const (
	// minTolerance is how far a timestamp may differ from the value that its arrival time predicts, on a network
	// without jitter.
	minTolerance = 35 * time.Millisecond
	// maxStepBack is how far a timestamp may lie before the highest one, in a track without B-frames.
	maxStepBack = 50 * time.Millisecond
	// During a track's startup, timestamps may differ from arrival time by at least startupTolerance, because many
	// sources begin with a burst of cached media. The first two timestamps may be up to maxFirstStep apart, since the
	// frame rate is still unknown.
	startup          = 2 * time.Second
	startupTolerance = 1500 * time.Millisecond
	maxFirstStep     = 10 * time.Second
	// minFrozenPause is how long a track must pause, while the other track continues, before its clock is assumed to
	// have stopped too. In MPEG-TS, a track may be this late and still catch up (ISO/IEC 13818-1 §2.4.2.6).
	minFrozenPause = time.Second
)

// A timestampJumpFilter removes jumps and stray values from a track's timestamps. A timestamp that does not fit is
// replaced by the expected one, and the offset that this implies becomes a candidate. The candidate is adopted only if
// a later timestamp fits it and not the current offset, so a stray value leaves no trace.
//
// Its timestamps are the source's plus offset.
type timestampJumpFilter struct {
	offset       uint32
	candidate    uint32
	candidateTTL int           // timestamps for which candidate stays valid
	jump         time.Duration // the last candidate minus the offset at that time
	jumpedAt     time.Time
	jumpedFrom   uint32 // the highest timestamp before it

	high, previousHigh uint32 // the highest timestamp, and the highest before that
	floor              uint32 // timestamps between floor and high fill a hole, as those of B-frames do
	elapsed            int64  // ticks from the first timestamp to high
	pace               rtp.TimestampTracker
	reorderedAt        time.Time     // arrival of the last B-frame
	peerAt             time.Duration // the peer's position when the last timestamp arrived
	peerFloor          time.Duration // and its least arrival delay
}

// filter takes the source's RTP timestamp, in, and returns it corrected for timestamp jumps. lasting is false if the
// timestamp was implausible and filter substituted another.
func (t *TrackNormalizer) filter(in uint32, now time.Time) (ts uint32, lasting bool) {
	hasCandidate := t.candidateTTL > 0
	t.candidateTTL = max(t.candidateTTL-1, 0)
	if hasCandidate && t.isFirstBFrame(in+t.offset, now) {
		if !t.isReordering(now) {
			hasCandidate, t.candidateTTL = false, 0
		}
		t.reorderedAt, t.floor = now, t.jumpedFrom
	}
	if !t.fillsHole(in+t.offset) && !(hasCandidate && t.fillsHole(in+t.candidate)) {
		t.endGroup()
	}
	switch {
	case t.fits(in+t.offset, now) && !(hasCandidate && t.prefersCandidate(in, now)):
	case hasCandidate && t.fits(in+t.candidate, now):
		t.removeJumpFromReport(t.duration(t.offset - t.candidate))
		t.offset, t.candidate = t.candidate, t.offset // B-frames from before the jump may still follow
	default:
		return t.replace(in, now), false
	}
	ts = in + t.offset
	step, delay := t.duration(ts-t.high), t.delay(ts, now)
	switch {
	case step > 0 && t.isReordering(now):
		t.startGroup(step, delay, now)
	case step > period:
		t.delays.note(delay, step, t.earliness(step, now))
	case step > 0 || !t.cfg.Video:
		t.delays.note(delay, max(step, 0), 0)
	case t.fillsHole(ts):
		t.reorderedAt = now
		t.group.frames++
		t.group.excess -= t.group.interval
	default:
		t.advance(t.high+max(t.ticks(time.Millisecond), 1), false, now)
		return t.high, false
	}
	t.advance(ts, step > t.interval()*3/2, now)
	t.pace.Observe(ts)
	return ts, true
}

// fits reports whether ts plausibly follows the track's earlier timestamps. A long step forward is accepted as a real
// gap if as much time has passed on the wall clock or in the other track.
func (t *TrackNormalizer) fits(ts uint32, now time.Time) bool {
	step, usual := t.duration(ts-t.high), t.interval()
	if step > 0 && (step-usual).Abs() < time.Millisecond && max(step, now.Sub(t.arrived)) < minFrozenPause {
		return true // the common case, which needs no estimates
	}
	due, progress, tolerance := t.due(now), t.peerProgress(now), t.tolerance(now)
	limit := minFrozenPause + tolerance
	isBehind := min(progress, now.Sub(t.arrived))-max(step, 0) > limit && t.earliness(max(step, 0), now) < -limit
	if isBehind && t.hasOwnClock() {
		return false // the track has paused, and its clock with it
	}
	switch {
	case t.fillsHole(ts):
		return true
	case step <= 0 && (step <= -maxStepBack || t.isReordering(now)):
		return false
	case step > minFrozenPause && t.omittedByPeer() > 0:
		return false
	case t.elapsed == 0:
		usual = maxFirstStep
	case t.isReordering(now):
		usual = t.reorderSpan(now)
	case step < usual-tolerance: // a jump back, or a higher frame rate
		return t.earliness(step, now) >= -tolerance
	}
	return step <= usual || step <= max(due, progress)+tolerance
}

// earliness returns how much too early a timestamp arrives that is step ahead of the highest one. It is negative for a
// late one, but only as far as the other track is not late too, as it would be in a network stall.
func (t *TrackNormalizer) earliness(step time.Duration, now time.Time) time.Duration {
	due, p := t.due(now), t.peer()
	switch {
	case step > due:
		return max(step-max(due, t.peerProgress(now)), 0)
	case !p.isRunning():
		return 0
	}
	overdue := max(p.due(now)-p.duration(p.high-p.previousHigh), 0)
	return min(step-due+overdue, 0)
}

// replace returns the expected timestamp as a substitute for an implausible one. It saves their difference as a
// candidate offset, which is adopted if a later timestamp confirms the jump. If the other track has just jumped about
// as far, replace applies the same correction, which keeps the two exactly in sync.
func (t *TrackNormalizer) replace(in uint32, now time.Time) uint32 {
	ts := t.high + max(t.ticks(t.expectedStep(now)), 1)
	if p := t.peer(); p.isRunning() && now.Sub(p.jumpedAt) < startup {
		same := in + t.offset + t.ticks(p.jump)
		if t.duration(same-ts).Abs() < max(t.tolerance(now), p.tolerance(now)) && int32(same-t.high) > 0 {
			ts = same
		}
	}
	t.candidate, t.candidateTTL = ts-in, maxBFrames+1
	t.jump, t.jumpedAt, t.jumpedFrom = t.duration(t.candidate-t.offset), now, t.high
	t.advance(ts, false, now)
	if omitted := t.due(now); omitted > minFrozenPause {
		t.delays.baseTrend += omitted // the live edge is here now, unless a burst follows
	}
	return ts
}

// expectedStep returns how far a timestamp that arrives now should be ahead of the highest one so far. A longer step
// than usual is expected only if the other track has advanced too, because a packet that is merely late must not move
// the timeline ahead.
func (t *TrackNormalizer) expectedStep(now time.Time) time.Duration {
	step, due, tolerance := t.interval(), t.due(now), t.tolerance(now)
	passed := t.peerProgress(now)
	if passed > due/2 {
		passed = due
	}
	switch omitted := t.omittedByPeer(); {
	case omitted > 0:
		return max(step, due-omitted)
	case t.isReordering(now): // leave room for B-frames
		return max(step, min(due, passed+t.reorderSpan(now)))
	case due < step-tolerance: // the frame rate has risen
		return max(due, time.Millisecond)
	case passed > step+tolerance:
		return passed
	}
	return step
}

// omittedByPeer returns the length of a pause that the other track has left out since t's last timestamp, or 0. That
// happens if all tracks pause, and the first to resume jumps. t must then leave the pause out too.
func (t *TrackNormalizer) omittedByPeer() time.Duration {
	if p := t.peer(); p.isRunning() && p.jumpedAt.After(t.arrived) {
		if d := p.delays.floor() - t.peerFloor; d > minFrozenPause {
			return d
		}
	}
	return 0
}

// advance records ts if it is the track's highest timestamp so far. leavesHole means that frames with earlier
// timestamps may still arrive.
func (t *TrackNormalizer) advance(ts uint32, leavesHole bool, now time.Time) {
	step := int32(ts - t.high)
	switch {
	case step <= 0:
		return
	case t.isReordering(now): // two back, because the fields of an interlaced frame may have a timestamp each
		t.floor = t.previousHigh
	case leavesHole:
		t.floor = t.high
	default:
		t.floor = ts
	}
	t.previousHigh, t.high = t.high, ts
	t.elapsed += int64(step)
}

// due returns how far the track's highest timestamp is behind the live edge, as estimated from arrival times.
func (t *TrackNormalizer) due(now time.Time) time.Duration {
	return t.delay(t.high, now) - t.delays.least()
}

// delay returns the arrival delay of a timestamp that arrives now, minus the trend.
func (t *TrackNormalizer) delay(ts uint32, now time.Time) time.Duration {
	return now.Sub(t.began) - t.sinceStart(ts) - t.delays.trend(now)
}

// peerProgress returns the duration of the media that the other track has delivered since t's last timestamp arrived.
func (t *TrackNormalizer) peerProgress(now time.Time) time.Duration {
	return max(t.peer().position(now)-t.peerAt, 0)
}

// tolerance returns how far a timestamp may differ from the value that its arrival time predicts.
func (t *TrackNormalizer) tolerance(now time.Time) time.Duration {
	d := minTolerance + t.delays.jitter() + scale(max(now.Sub(t.arrived)-period, 0), maxDrift)
	if now.Sub(t.began) < startup {
		return max(d, startupTolerance)
	}
	return d
}
