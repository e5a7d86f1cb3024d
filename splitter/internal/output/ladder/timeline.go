package ladder

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
)

// Tolerances for relating the renditions' clocks.
const (
	// maxLatencyDifference is how far apart the same keyframe may arrive in two renditions.
	maxLatencyDifference = 400 * time.Millisecond
	// maxGOPDifference is how much the same GOP may differ between them, as through rounding.
	maxGOPDifference = 10 * time.Millisecond
	// maxSourceDistance is how far apart renditions with one clock may be. More means that the clock has jumped.
	maxSourceDistance = 30 * time.Second
)

// maxKeyframes is how many recent keyframes a timeline remembers.
const maxKeyframes = 64

// A timeline gives the same frame the same time in all renditions. Each feed has a timeline of its own, and bridges
// jumps and reconnects in its own way, so a rendition's offset is corrected at every keyframe that another one has too.
// It starts from the source timestamps if those are by one clock, or else from sender reports or arrival times.
type timeline struct {
	start      time.Duration // if positive, the time for the first rendition's newest keyframe
	isSeamless bool          // that rendition has found its seam, which replaces start

	mu         sync.Mutex
	keyframes  []keyframe      // of the aligned renditions, oldest first
	ofSiblings []keyframe      // likewise, but also while they realign
	gop        time.Duration   // of the first of them
	latest     time.Duration   // the time of the latest keyframe
	leader     *renditionClock // that has delivered it first; nil before that
}

type keyframe struct{ at, sourceTime time.Duration }

func (k keyframe) hasSourceOf(o keyframe) bool {
	return sourceDistance(k.sourceTime, o.sourceTime).Abs() < time.Millisecond
}

// A renditionClock is one rendition's relation to a timeline.
type renditionClock struct {
	timeline    *timeline
	flow        *flow.Flow
	hasOneClock bool
	hasSibling  bool          // it is matched to another rendition by their source timestamps
	frame       time.Duration // its average frame duration
	isAligned   bool          // it has the timeline's keyframes
	since       time.Duration // the PTS from which the offset is known
	offset      atomic.Int64  // a time.Duration to add to its PTS
	checked     atomic.Int64  // the PTS up to which its video has been checked for gaps
	isLost      atomic.Bool   // the offset has to be found again

	// These are guarded by timeline.mu.
	last   keyframe      // its latest; at is 0 before the first
	shift  time.Duration // of that keyframe: PTS minus source timestamp
	doubts int           // see realign
}

// checkGap takes note of a gap before a video frame. The source may have reconnected with other timestamps.
func (c *renditionClock) checkGap(f *media.Frame) {
	if f.IsAfterGap && f.PTS > c.since && !c.hasOneClock {
		c.isLost.Store(true)
	}
	c.checked.Store(max(c.checked.Load(), int64(f.PTS)))
}

// isValidAt reports whether the offset is known to hold at a PTS.
func (c *renditionClock) isValidAt(pts time.Duration) bool {
	isChecked := c.hasOneClock || pts <= time.Duration(c.checked.Load())+2*c.frame // a frame waits for the next
	return isChecked && !c.isLost.Load()
}

// videoEnd returns the time on the timeline up to which the rendition's video can be presented.
func (c *renditionClock) videoEnd() time.Duration {
	return time.Duration(c.checked.Load()+c.offset.Load()) + c.frame
}

// move returns a copy of a frame with its times on the timeline.
func (c *renditionClock) move(f *media.Frame) media.Frame {
	moved, offset := *f, time.Duration(c.offset.Load())
	moved.PTS, moved.DTS = f.PTS+offset, f.DTS+offset
	return moved
}

// join returns the clock for a rendition whose probe has been detached. s may be nil.
func (t *timeline) join(p *probe, hasOneClock bool, s *sibling) *renditionClock {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &renditionClock{
		timeline: t, flow: p.flow, hasOneClock: hasOneClock, isAligned: true, since: p.keys[0],
		frame: p.cadence().Frame,
	}
	offset := t.estimate(p)
	// Keyframes cannot show the alignment just after a switch of the encoder, which each feed bridges in its own way.
	isInherited := t.isSeamless && p.seam.IsFound && p.seam.IsAligned
	if matched, ok := t.matchSibling(p, offset, s); ok {
		c.hasSibling, s.hasSibling = true, true
		if !isInherited {
			offset = matched
		}
	}
	newest := keyframe{p.keys[1] + offset, p.flow.SourceTimeOf(p.keys[1])}
	step, hasSource := t.stepBySource(newest)
	switch {
	case hasOneClock && hasSource:
		offset += step
	case !t.isCurrent(p, offset):
		t.keyframes, t.gop = nil, p.cadence().GOP
	case !isInherited:
		step, c.isAligned = t.align(p, offset)
		if c.isAligned {
			offset += step
		}
	}
	c.offset.Store(int64(offset))
	return c
}

// isCurrent reports whether another rendition has delivered a keyframe at about the time of the probe.
func (t *timeline) isCurrent(p *probe, offset time.Duration) bool {
	expected := p.previousKey() + offset - max(0, t.gop-p.cadence().GOP) - maxLatencyDifference
	return len(t.keyframes) > 0 && t.keyframes[len(t.keyframes)-1].at >= expected
}

// fits reports whether an offset is near one that puts a rendition's keyframes on those of a running one.
func (t *timeline) fits(p *probe, offset time.Duration) bool {
	if !t.isCurrent(p, offset) {
		return false
	}
	_, ok := t.align(p, offset)
	return ok
}

// align returns the correction of an offset that puts a rendition's keyframes on the known ones, if there is one.
func (t *timeline) align(p *probe, offset time.Duration) (step time.Duration, ok bool) {
	step = t.stepToKeyframe(p.keys[1] + offset)
	drift := step - t.stepToKeyframe(p.previousKey()+offset)
	isPredicted := p.keys[1]+offset+step > t.keyframes[len(t.keyframes)-1].at
	if isPredicted && p.wasAligned() && drift.Abs() < p.lost.frame*3/4 { // GOPs vary, as where a file is looped
		step, drift = step-drift, 0
	}
	return step, step.Abs() <= maxLatencyDifference && drift.Abs() <= maxGOPDifference
}

// matchSibling returns the offset that follows from the source timestamps, unless the estimate or the keyframes
// contradict it.
func (t *timeline) matchSibling(p *probe, estimate time.Duration, s *sibling) (time.Duration, bool) {
	if s == nil || len(t.keyframes) == 0 {
		return 0, false
	}
	offset := time.Duration(s.offset.Load()) + s.ahead
	_, wasAligned := t.align(p, estimate)
	_, isAligned := t.align(p, offset)
	return offset, (offset-estimate).Abs() < maxLookahead && (isAligned || !wasAligned)
}

// estimate returns a rendition's approximate offset.
func (t *timeline) estimate(p *probe) time.Duration {
	const margin = 500 * time.Nanosecond // keeps the errors of converted timestamps from changing a tick
	if p.seam.IsFound && (t.leader == nil || t.isSeamless) {
		t.isSeamless = true
		return p.seam.Offset + margin
	}
	if t.leader == nil && t.start == 0 {
		return margin
	}
	if t.leader == nil { // the keyframe's DTS must not be before the start
		reordering := time.Duration(media.MaxReorderDepth/4) * p.cadence().Frame
		return (t.start + reordering - p.keys[1]).Truncate(time.Millisecond) + margin
	}
	offset := t.estimateByLeader(p)
	if c := p.lost; c != nil && c.hasSibling && c.flow == p.flow {
		// Its latency is known, and its flow bridges the gap, but by too much if the source resumes with a backlog.
		if bridged := time.Duration(c.offset.Load()); t.fits(p, bridged) || !t.fits(p, offset) {
			return bridged
		}
	}
	return offset
}

// estimateByLeader compares the sender reports of a rendition with those of the leader, or else their arrival.
func (t *timeline) estimateByLeader(p *probe) time.Duration {
	offset, theirs := time.Duration(t.leader.offset.Load()), t.leader.flow
	if p.flow == theirs {
		return offset
	}
	offset += p.flow.DateOf(0).Sub(theirs.DateOf(0))
	skew := p.flow.ClockSkew(time.Now()) - theirs.ClockSkew(time.Now())
	byReports, byArrival := t.roundToFrame(p, offset), t.roundToFrame(p, offset-skew)
	if skew.Abs() > maxLatencyDifference { // the reports are not by the same clock
		return byArrival
	}
	if t.fits(p, byReports) || !t.fits(p, byArrival) {
		return byReports
	}
	// Each reconnect, also at another edge, shifts a flow's dates. Keyframes that are merely near do not prove that.
	arriveTogether := t.stepToKeyframe(p.keys[1]+byArrival).Abs() < p.cadence().Frame*3/2
	if p.wasAligned() || arriveTogether {
		return byArrival
	}
	return byReports
}

// roundToFrame returns the nearest offset that puts a rendition's frames on those of the leader. The streams of a
// camera come from one sensor, so the nearest frame of the faster one is the same frame.
func (t *timeline) roundToFrame(p *probe, offset time.Duration) time.Duration {
	distance := (p.keys[1] + offset - t.latest).Round(min(t.leader.frame, p.cadence().Frame))
	return t.latest + distance - p.keys[1]
}

// sourceWrap is the period of a 90 kHz RTP timestamp.
const sourceWrap = (1 << 32) * time.Second / 90000

func sourceDistance(from, to time.Duration) time.Duration {
	return (to-from+sourceWrap*3/2)%sourceWrap - sourceWrap/2
}

// stepBySource returns the correction of a keyframe's time that follows from the known keyframe with the nearest source
// timestamp. ok is false if none is near.
func (t *timeline) stepBySource(k keyframe) (step time.Duration, ok bool) {
	nearest := maxSourceDistance
	for _, known := range t.keyframes {
		distance := sourceDistance(known.sourceTime, k.sourceTime)
		if s := known.at + distance - k.at; distance.Abs() <= nearest && s.Abs() < maxSourceDistance {
			step, nearest, ok = s, distance.Abs(), true
		}
	}
	return step, ok
}

// stepToKeyframe returns the distance to the nearest keyframe. It assumes regular GOPs outside the known ones, and in
// the hole that is left when the only running rendition realigns.
func (t *timeline) stepToKeyframe(at time.Duration) time.Duration {
	nearest := slices.MinFunc(t.keyframes, func(a, b keyframe) int { return int((a.at - at).Abs() - (b.at - at).Abs()) })
	step := nearest.at - at
	if at < t.keyframes[0].at || at > t.keyframes[len(t.keyframes)-1].at {
		return step - step.Round(t.gop)
	}
	if step.Abs() > max(t.gop*3/4, maxLatencyDifference) {
		next := slices.IndexFunc(t.keyframes, func(k keyframe) bool { return k.at > at })
		step = t.keyframes[next].at - at // the one before the hole may have another phase
		return step - step.Round(t.gop)
	}
	return step
}

// synchronize corrects the offset at a keyframe, or makes that keyframe known to the other renditions.
func (c *renditionClock) synchronize(f *media.Frame) {
	t, sourceTime := c.timeline, c.flow.SourceTimeOf(f.PTS)
	t.mu.Lock()
	defer t.mu.Unlock()
	c.catchUp()
	k := keyframe{f.PTS + time.Duration(c.offset.Load()), sourceTime}
	if t.leader == nil || k.at > t.latest+maxDrift {
		t.leader, t.latest = c, k.at
	}
	if !c.isAligned {
		return
	}
	if !c.realign(k, f.PTS) {
		c.match(k, f)
	}
	if c.hasSibling {
		c.followSibling(sourceTime, f)
	}
	c.last = keyframe{f.PTS + time.Duration(c.offset.Load()), sourceTime}
}

// follow gives the keyframe f the time that another rendition has for it. A step back would overlap the frames before,
// and cost the whole GOP. The later time wins instead, and the others catch up at their next keyframe.
func (c *renditionClock) follow(known *keyframe, f *media.Frame) {
	at := f.PTS + time.Duration(c.offset.Load())
	isRunning := c.last.at != 0 && !f.IsAfterGap
	if isRunning && c.timeline.canCatchUp(at-known.at) {
		known.at = at
	}
	c.offset.Store(int64(known.at - f.PTS))
}

func (t *timeline) canCatchUp(step time.Duration) bool { return step > maxDrift && step < t.gop/2 }

// catchUp moves the rendition forward if another one has had a later time for its last keyframe.
func (c *renditionClock) catchUp() {
	t, all := c.timeline, c.timeline.ofSiblings
	if c.hasOneClock {
		all = t.keyframes
	}
	for _, known := range all {
		if step := known.at - c.last.at; known.hasSourceOf(c.last) && t.canCatchUp(step) {
			c.offset.Add(int64(step))
			return
		}
	}
}

// followSibling follows a sibling that has had the keyframe f. Their feeds may have bridged a failover differently. A
// whole GOP apart, equal timestamps only mean that each connection counts from 0.
func (c *renditionClock) followSibling(sourceTime time.Duration, f *media.Frame) {
	t, k := c.timeline, keyframe{f.PTS + time.Duration(c.offset.Load()), sourceTime}
	for i, known := range t.ofSiblings {
		if known.hasSourceOf(k) && (known.at-k.at).Abs() < t.gop/2 {
			c.follow(&t.ofSiblings[i], f)
			return
		}
	}
	t.ofSiblings = append(t.ofSiblings[max(0, len(t.ofSiblings)-maxKeyframes):], k)
}

// match follows another rendition that has had the keyframe f, or else adds it to the timeline.
func (c *renditionClock) match(k keyframe, f *media.Frame) {
	t := c.timeline
	for i, known := range slices.Backward(t.keyframes) {
		if c.isSame(known, k) {
			c.follow(&t.keyframes[i], f)
			return
		}
	}
	i, _ := slices.BinarySearchFunc(t.keyframes, k, func(a, b keyframe) int { return int(a.at - b.at) })
	t.keyframes = slices.Insert(t.keyframes, i, k)
	t.keyframes = t.keyframes[max(0, len(t.keyframes)-maxKeyframes):]
}

// realign reports whether k is out of step since the feed has switched to another source without a gap, as to a backup
// encoder with another latency. It then corrects the offset by as much as players do not notice.
func (c *renditionClock) realign(k keyframe, pts time.Duration) bool {
	hasJumped := c.last.at != 0 && sourceDistance(c.shift, pts-k.sourceTime).Abs() > maxDrift
	c.shift = pts - k.sourceTime
	if hasJumped && !c.hasOneClock {
		c.doubts = 2 // the first keyframe may have a compressed timestamp; see flow.StartInstant
	}
	if c.doubts == 0 || len(c.timeline.keyframes) == 0 {
		return false
	}
	t := c.timeline
	switch step := t.stepToKeyframe(k.at); {
	case k.at-t.keyframes[len(t.keyframes)-1].at > t.gop+maxLookahead: // all have switched, so this one leads
		c.doubts = 0
	case step.Abs() > maxLatencyDifference:
		c.doubts--
	case step.Abs() > maxDrift:
		c.offset.Add(int64(min(max(step, -maxDrift), maxDrift)))
	case !hasJumped:
		c.doubts = 0
	}
	return c.doubts > 0
}

// isSame reports whether k is the known keyframe. A source timestamp proves that. Otherwise k must be near it in time,
// nearer than a keyframe of its own could be. An encoder that restarts repeats the timestamps of passed keyframes.
func (c *renditionClock) isSame(known, k keyframe) bool {
	distance := (known.at - k.at).Abs()
	if !c.hasOneClock {
		return distance <= min(maxDrift, c.timeline.gop/3)
	}
	// A flow removes a jump from each of its video tracks on its own, which can leave them a few milliseconds apart.
	isSameFrame := distance < c.frame/2
	isAhead := known.at > c.last.at && distance < maxSourceDistance
	return isSameFrame || known.hasSourceOf(k) && isAhead
}

// maxDrift is the largest correction at a keyframe. A larger one may be a scene cut that only one encoder has seen.
const maxDrift = 18 * time.Millisecond
