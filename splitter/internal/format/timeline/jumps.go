package timeline

import (
	"time"

	"weir/proxy/rtp"
)

const (
	// minTolerance is how far a timestamp may differ from the value that its arrival time predicts, on a network
	// without jitter.
	minTolerance = 50 * time.Millisecond
	// During a track's startup, timestamps may differ from arrival time by at least startupTolerance, because many
	// sources begin with a burst of cached media. The first two timestamps may be up to maxFirstStep apart, since the
	// frame rate is still unknown.
	startup          = 2 * time.Second
	startupTolerance = 1500 * time.Millisecond
	maxFirstStep     = 10 * time.Second
	// minFrozenPause is how long a track must pause, while the other track continues, before its clock is assumed to
	// have stopped too. In MPEG-TS, a track may be this late and still catch up (ISO/IEC 13818-1 §2.4.2.6).
	minFrozenPause = time.Second
	// maxBFrames is the longest run of B-frames that encoders produce.
	maxBFrames = 16
	// reorderTTL is how long after its last B-frame a track is still assumed to use B-frames, if it does not declare
	// them.
	reorderTTL = time.Minute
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
}

// filter takes the source's RTP timestamp, in, and returns it corrected for timestamp jumps. lasting is false if the
// timestamp was implausible and filter substituted another.
func (t *Track) filter(in uint32, now time.Time) (ts uint32, lasting bool) {
	hasCandidate := t.candidateTTL > 0
	t.candidateTTL = max(t.candidateTTL-1, 0)
	if hasCandidate && t.isFirstBFrame(in+t.offset, now) {
		t.reorderedAt, t.floor = now, t.jumpedFrom
	}
	switch {
	case t.fits(in+t.offset, now):
	case hasCandidate && t.fits(in+t.candidate, now):
		t.offset, t.candidate = t.candidate, t.offset // B-frames from before the jump may still follow
	default:
		return t.replace(in, now), false
	}
	ts = in + t.offset
	if t.cfg.Video && int32(ts-t.high) <= 0 {
		if int32(ts-t.floor) <= 0 {
			t.advance(t.high+max(t.ticks(time.Millisecond), 1), false, now)
			return t.high, false
		}
		t.reorderedAt = now
	}
	t.advance(ts, t.duration(ts-t.high) > t.interval()*3/2, now)
	t.pace.Observe(ts)
	t.delays.note(now.Sub(t.began) - t.sinceStart(ts))
	return ts, true
}

// isFirstBFrame reports whether ts belongs to the track's first B-frame. If so, what looked like a timestamp jump was
// only the step to a P-frame that was sent ahead of its B-frames.
func (t *Track) isFirstBFrame(ts uint32, now time.Time) bool {
	return t.cfg.Video && t.jump < 0 && -t.jump < t.reorderSpan(now) &&
		int32(ts-t.jumpedFrom) > 0 && t.duration(ts-t.high) < t.interval()/2
}

// fits reports whether ts plausibly follows the track's earlier timestamps. A long step forward is accepted as a real
// gap if as much time has passed on the wall clock or in the other track.
func (t *Track) fits(ts uint32, now time.Time) bool {
	step := t.duration(ts - t.high)
	due, progress, tolerance := t.due(now), t.peerProgress(now), t.tolerance(now)
	if min(due, progress, now.Sub(t.arrived))-max(step, 0) > minFrozenPause+tolerance {
		return false // the track has paused, and its clock with it
	}
	if step <= 0 {
		return int32(ts-t.floor) > 0 || step > -minTolerance && !t.isReordering(now)
	}
	usual := t.interval()
	if t.elapsed == 0 {
		usual = maxFirstStep
	} else if t.isReordering(now) {
		usual = t.reorderSpan(now)
	}
	return step <= usual || step <= max(due, progress)+tolerance
}

// replace returns the expected timestamp as a substitute for an implausible one. It saves their difference as a
// candidate offset, which is adopted if a later timestamp confirms the jump. If the other track has just jumped about
// as far, replace applies the same correction, which keeps the two exactly in sync.
func (t *Track) replace(in uint32, now time.Time) uint32 {
	ts := t.high + max(t.ticks(t.expectedStep(now)), 1)
	if p := t.peer(); p.isRunning() && now.Sub(p.jumpedAt) < startup {
		same := in + t.offset + t.ticks(p.jump)
		if t.duration(same-ts).Abs() < t.tolerance(now)+p.tolerance(now) && int32(same-t.high) > 0 {
			ts = same
		}
	}
	t.candidate, t.candidateTTL = ts-in, maxBFrames+1
	t.jump, t.jumpedAt, t.jumpedFrom = t.duration(t.candidate-t.offset), now, t.high
	t.advance(ts, false, now)
	return ts
}

// expectedStep returns how far a timestamp that arrives now should be ahead of the highest one so far. A longer step
// than usual is expected only if the other track has advanced too, because a packet that is merely late must not move
// the timeline ahead.
func (t *Track) expectedStep(now time.Time) time.Duration {
	step, due, tolerance := t.interval(), t.due(now), t.tolerance(now)
	passed := t.peerProgress(now)
	if passed > due/2 {
		passed = due - scale(due, t.clock.drift)
	}
	switch {
	case t.isReordering(now): // leave room for B-frames
		return max(step, min(due, passed+t.reorderSpan(now)))
	case due < step-tolerance: // the frame rate has risen
		return max(due, time.Millisecond)
	case passed > step+tolerance:
		return passed
	}
	return step
}

// advance records ts if it is the track's highest timestamp so far. leavesHole means that frames with earlier
// timestamps may still arrive.
func (t *Track) advance(ts uint32, leavesHole bool, now time.Time) {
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
func (t *Track) due(now time.Time) time.Duration {
	return now.Sub(t.began) - t.delays.least() - t.sinceStart(t.high)
}

// peerProgress returns the duration of the media that the other track has delivered since t's last timestamp arrived.
func (t *Track) peerProgress(now time.Time) time.Duration {
	return max(t.peer().position(now)-t.peerAt, 0)
}

// tolerance returns how far a timestamp may differ from the value that its arrival time predicts.
func (t *Track) tolerance(now time.Time) time.Duration {
	d := minTolerance + t.delays.jitter() + scale(now.Sub(t.arrived), maxDrift)
	if now.Sub(t.began) < startup {
		return max(d, startupTolerance)
	}
	return d
}

func (t *Track) isReordering(now time.Time) bool {
	return t.Reorders || !t.reorderedAt.IsZero() && now.Sub(t.reorderedAt) < reorderTTL
}

// reorderSpan returns the longest forward timestamp step that B-frames could explain. It assumes fewer consecutive
// B-frames at low frame rates, where a long run would mean seconds of latency.
func (t *Track) reorderSpan(now time.Time) time.Duration {
	frame := max(t.interval(), min(now.Sub(t.arrived), time.Second))
	return min((maxBFrames+1)*frame, max(time.Second, 5*frame))
}
