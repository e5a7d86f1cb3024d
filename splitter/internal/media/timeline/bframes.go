package timeline

import (
	"cmp"
	"time"
)

const (
	// maxBFrames is the longest run of B-frames that encoders produce.
	maxBFrames = 16
	// reorderTTL is how long after its last B-frame a track is still assumed to use B-frames, if it does not declare
	// them.
	reorderTTL = time.Minute
)

// A miniGOP is an I- or P-frame and the B-frames that are sent after it. The step to the first frame's timestamp
// depends on how many B-frames will follow, so a small jump can be recognized only when the group is complete.
type miniGOP struct {
	step     time.Duration // from the previous group; 0 if the group has ended
	frames   int
	interval time.Duration // the frame duration before the group
	excess   time.Duration // the part of step that the group's frames do not fill
	carried  time.Duration // the excess of the previous group, since a jump may show in both

	delay, earliness, tolerance time.Duration // at the arrival of the first frame
}

// A bFrameRunLengthRange shows how much an encoder varies its runs of B-frames. A P-frame that is sent at the decoding
// rate arrives one frame earlier for each B-frame that follows it, so arrival times vary as much.
type bFrameRunLengthRange struct {
	current     int // frames in the longest group of this period
	least, most int // of that value in earlier periods
}

func (r *bFrameRunLengthRange) endPeriod() {
	if r.current > 0 {
		r.least, r.most, r.current = min(cmp.Or(r.least, r.current), r.current), max(r.most, r.current), 0
	}
}

// runSpread returns how much the track's arrival delay may change without a jump, because of its B-frames.
func (t *TrackNormalizer) runSpread() time.Duration {
	if r := &t.runs; r.least > 0 {
		return time.Duration(max(r.most, r.current)-r.least) * t.interval()
	}
	return 0
}

// startGroup starts a group with a frame that is step ahead of the highest timestamp.
func (t *TrackNormalizer) startGroup(step, delay time.Duration, now time.Time) {
	t.endGroup()
	t.group = miniGOP{
		step: step, frames: 1, interval: t.interval(), excess: step - t.interval(), carried: t.group.excess,
		delay: delay, earliness: t.earliness(step, now), tolerance: t.tolerance(now),
	}
}

// endGroup looks for a jump in the group that has just ended. Both the number of its frames and its arrival time must
// show one: the first alone may be a loss or another frame rate, and the second alone a change of latency. The frames
// are already on their way, so the jump stays in the video's timestamps, and the audio follows it.
func (t *TrackNormalizer) endGroup() {
	g := &t.group
	if g.step == 0 {
		return
	}
	t.runs.current = max(t.runs.current, g.frames)
	if t.runSpread() == 0 { // a shorter group, such as the first of a closed GOP, may be that much later
		explained := min(max(-g.earliness, 0), time.Duration(max(t.runs.most-g.frames, 0))*g.interval)
		g.delay, g.earliness = g.delay-explained, g.earliness+explained
	}
	if jump := agreed(g.earliness, 2*(g.excess+g.carried)); jump.Abs() > g.tolerance+t.runSpread() {
		t.elapsed -= int64(int32(t.ticks(jump)))
		t.removeJumpFromReport(jump)
		t.slips, g.delay, g.earliness, g.excess = t.slips+jump, g.delay+jump, g.earliness-jump, g.excess-jump
		for _, o := range t.n.tracks[1:] {
			if t == t.n.tracks[0] && o.isRunning() {
				o.sync.correction, o.sync.unconfirmed = o.sync.correction+jump, jump
			}
		}
	}
	t.delays.note(g.delay, g.step, g.earliness)
	g.step = 0
}

// prefersCandidate reports whether the source timestamp in arrives on time with the candidate offset, and too early
// with the current one, where only a long run of B-frames would explain it.
func (t *TrackNormalizer) prefersCandidate(in uint32, now time.Time) bool {
	step, tolerance := t.duration(in+t.candidate-t.high), t.tolerance(now)
	return step > 0 && t.earliness(step, now).Abs() <= tolerance &&
		t.earliness(t.duration(in+t.offset-t.high), now) > tolerance && t.fits(in+t.candidate, now)
}

// fillsHole reports whether ts lies where a B-frame is expected.
func (t *TrackNormalizer) fillsHole(ts uint32) bool {
	return int32(ts-t.floor) > 0 && int32(ts-t.high) <= 0
}

// isFirstBFrame reports whether ts belongs to the track's first B-frame. If so, what looked like a timestamp jump was
// only the step to a P-frame that was sent ahead of its B-frames.
func (t *TrackNormalizer) isFirstBFrame(ts uint32, now time.Time) bool {
	return t.cfg.Video && t.jump < 0 && -t.jump < t.reorderSpan(now) &&
		int32(ts-t.jumpedFrom) > 0 && t.duration(ts-t.high) < t.interval()/2
}

func (t *TrackNormalizer) isReordering(now time.Time) bool {
	return t.Reorders || !t.reorderedAt.IsZero() && now.Sub(t.reorderedAt) < reorderTTL
}

// reorderSpan returns the longest forward timestamp step that B-frames could explain. It assumes fewer consecutive
// B-frames at low frame rates, where a long run would mean seconds of latency.
func (t *TrackNormalizer) reorderSpan(now time.Time) time.Duration {
	frame := max(t.interval(), min(now.Sub(t.arrived), time.Second))
	return min((maxBFrames+1)*frame, max(time.Second, 5*frame))
}
