package hls

import (
	"fmt"
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
)

// PlaylistContinuity is the playlist state that must survive a change of muxer: the target durations, the media
// sequence and the discontinuity sequence. Players stop if a target changes or a sequence number goes back.
type PlaylistContinuity struct {
	Part    time.Duration // part target duration; 0 if the targets are not chosen yet
	Segment int           // target duration in seconds
	Number  int64         // media sequence number of the first segment
	Breaks  int64         // discontinuity sequence number
}

// Limits for segments and playlists.
const (
	minStartDuration   = 2900 * time.Millisecond // needed for the first playlist; with less, hls.js stalls or lags
	minSegmentDuration = 1900 * time.Millisecond // of a regular segment
	minCutDuration     = 1100 * time.Millisecond // of one that ends because the next keyframe would come too late
	minGridDuration    = 450 * time.Millisecond  // of one that ends on the grid
	maxStartDuration   = 10 * time.Second        // the first playlist waits this long for a second keyframe
	maxGOP             = 30 * time.Second        // a longer GOP does not raise the target duration
	targetTolerance    = 400 * time.Millisecond  // how far a segment is planned to exceed the target duration
	minListed          = 7                       // fewest complete segments in a full window
	extraRetained      = 2                       // unlisted segments kept for players with an older playlist
)

// Continuity returns the state with which a successor of this muxer must start.
func (m *Muxer) Continuity() PlaylistContinuity {
	s := m.current.Load()
	if s.segments == nil {
		return m.opt.Terms
	}
	t, open := m.continuity, &s.segments[len(s.segments)-1]
	t.Number, t.Breaks = open.number+1, open.discontinuities+1
	return t
}

// String encodes c for another edge, which decodes it with ParseContinuity.
func (c PlaylistContinuity) String() string {
	return fmt.Sprintf("part=%d segment=%d number=%d breaks=%d", c.Part.Milliseconds(), c.Segment, c.Number, c.Breaks)
}

// Bounds for a peer's PlaylistContinuity. They are far above what a muxer chooses, and far below an overflow.
const (
	maxTarget   = time.Hour
	maxSequence = 1 << 53
)

// ParseContinuity decodes the result of PlaylistContinuity.String. It ignores trailing fields, which later versions may
// add.
func ParseContinuity(text string) (t PlaylistContinuity, err error) {
	var part int64
	if _, err := fmt.Sscanf(text, "part=%d segment=%d number=%d breaks=%d", &part, &t.Segment, &t.Number,
		&t.Breaks); err != nil {
		return PlaylistContinuity{}, fmt.Errorf("parse HLS continuity %q: %w", text, err)
	}
	inRange := func(n, limit int64) bool { return n >= 0 && n <= limit }
	if !inRange(part, maxTarget.Milliseconds()) || !inRange(int64(t.Segment), int64(maxTarget/time.Second)) ||
		!inRange(t.Number, maxSequence) || !inRange(t.Breaks, maxSequence) || part > 0 && t.Segment == 0 {
		return PlaylistContinuity{}, fmt.Errorf("parse HLS continuity %q: value out of range", text)
	}
	t.Part = time.Duration(part) * time.Millisecond
	return t, nil
}

// maybeStart collects fragments until there is enough media before the newest cut on the grid, then builds the first
// segments. The open segment starts at that cut, because players start there.
func (m *Muxer) maybeStart(fs []*mp4.Fragment) {
	m.startup = append(m.startup, fs...)
	first := slices.IndexFunc(m.startup, func(f *mp4.Fragment) bool { return f.Key })
	if first < 0 {
		m.startup = nil
		return
	}
	all := m.startup[first:]
	firstCut, edge := m.gridCuts(all)
	mayOmit := !m.opt.IsRecorded && !m.opt.HasPlayers
	switch open := totalDuration(all[edge:]); {
	case mayOmit && m.canStart(totalDuration(all[firstCut:edge]), open):
		all, edge = all[firstCut:], edge-firstCut
	case m.canStart(totalDuration(all[:edge]), open): // with the end of a segment, rather than later
	case m.canWait(all):
		m.startup = all
		return
	default:
		edge = len(all) - 1
	}
	m.startWith(all, edge)
}

// An OpenSegment describes the segment that a muxer has not completed yet.
type OpenSegment struct {
	Number int64
	Start  time.Duration // its first timestamp
	// OpenedAt is when its first frame has arrived, and DueAt from when a keyframe ends it. The same goes for the later
	// segments, at intervals of two seconds.
	OpenedAt, DueAt time.Time
	GOP             time.Duration // the shorter of the last two
	MayEndInGOP     bool          // that is too long for a segment
}

// OpenSegment returns the zero value without a playlist, or while that gets no media.
func (m *Muxer) OpenSegment() OpenSegment {
	s := m.current.Load()
	if s.openedAt.IsZero() {
		return OpenSegment{}
	}
	return OpenSegment{
		Number: s.open().number, Start: s.open().start, OpenedAt: s.openedAt, DueAt: s.dueAt,
		GOP: s.gop, MayEndInGOP: s.gop > m.longestSegment(),
	}
}

// startWith builds the first segments. The open one starts at all[edge].
func (m *Muxer) startWith(all []*mp4.Fragment, edge int) {
	m.chooseTargets(all[:edge])
	m.segments = []segment{{
		number: m.continuity.Number, discontinuities: m.continuity.Breaks, init: all[0].Head, start: all[0].Begins,
		derived: &segmentFormatCache{},
	}}
	if m.ladder != nil {
		m.open().number = m.ladder.firstNumber(m.name, all[0].Begins)
	}
	m.place(m.open(), nil, all[0])
	m.lastKey = all[0].Begins - maxGOP // the GOP before it is unknown
	m.splices.dropPending(all[0].PresentationTime() - spliceTolerance)
	for i, f := range all {
		m.addFragment(f, i == edge)
	}
	m.startup = nil
}

// gridCuts returns the indexes of the first and the last keyframe that start a grid cell, or 0. fs starts with a
// keyframe. Whether that starts a cell is judged by the length of its GOP.
func (m *Muxer) gridCuts(fs []*mp4.Fragment) (first, last int) {
	cell, phase := m.cellOf(fs[0])
	isFirstKnown, hasGOP := false, false
	for i, f := range fs {
		if i == 0 || !f.Key {
			continue
		}
		if !hasGOP {
			hasGOP, isFirstKnown = true, phase < f.Begins-fs[0].Begins
		}
		if next, _ := m.cellOf(f); next != cell {
			cell, last = next, i
			if !isFirstKnown {
				first, isFirstKnown = i, true
			}
		}
	}
	return first, last
}

// canWait reports whether the first playlist may wait for a keyframe after fs. It does not if keyframes are too rare,
// or the media too large.
func (m *Muxer) canWait(fs []*mp4.Fragment) bool {
	var size int64
	for _, f := range fs {
		size += int64(len(f.Bytes))
	}
	d := fs[len(fs)-1].Begins - fs[0].Begins
	return d < maxStartDuration && (size <= m.windowLimit(d) || len(fs) == 1)
}

// shortStartMargin is how much longer than the open segment the complete ones must be for Options.ShortStart. hls.js
// continues with parts only if they are still longer, by a part, when it has loaded them.
const shortStartMargin = 700 * time.Millisecond

// canStart reports whether complete segments and an open one of the given durations are enough for a first playlist.
func (m *Muxer) canStart(complete, open time.Duration) bool {
	switch {
	case complete < minSegmentDuration:
		return false
	case m.opt.HasPlayers:
		return true
	}
	return complete >= minStartDuration || (m.opt.ShortStart && complete >= open+shortStartMargin)
}

// totalDuration returns the duration of fragments without the gaps between them.
func totalDuration(fragments []*mp4.Fragment) (d time.Duration) {
	for _, f := range fragments {
		d += f.Lasts
	}
	return d
}

// chooseTargets derives the frame rate and, unless they are inherited, the target durations from the first fragments.
func (m *Muxer) chooseTargets(fragments []*mp4.Fragment) {
	t := &m.continuity
	var gop, sinceKey time.Duration // gop is the longest
	for _, f := range fragments {
		if f.Key {
			sinceKey = 0
		}
		sinceKey += f.Lasts
		gop = min(max(gop, sinceKey), maxGOP)
	}
	length := max(totalDuration(fragments), time.Millisecond)
	average := max(length/time.Duration(len(fragments)), 1)
	if fragments[0].Head.HasVideo() {
		m.rates.frameRate = frameRate(average)
	}
	gop = segmentDuration(gop)
	if t.Part == 0 { // no inherited targets
		t.Segment = targetSeconds(gop)
		t.Part = partTarget(fragments, partFrames(m.opt.Part, average, gop), average)
	}
	m.framesPerPart, m.expectedFrames = max(1, int(t.Part/average)), int((gop+average/2)/average)
}

// segmentDuration returns the usual duration of segments with the given GOP. A short one is repeated.
func segmentDuration(gop time.Duration) time.Duration {
	if gop >= minSegmentDuration {
		return gop
	}
	return gop * ((minSegmentDuration + gop - 1) / max(gop, 1))
}

func targetSeconds(segment time.Duration) int { return max(2, int(segment.Seconds()+0.75)) }

// withJitter adds 2% to a part target, for timestamp jitter.
func withJitter(part time.Duration) time.Duration {
	return (part*51/50 + time.Millisecond).Truncate(time.Millisecond)
}

// partTarget returns a part target duration that fits n frames of average duration, and also the longest single
// fragment. It ignores far longer fragments: they span lost frames, and would raise the latency permanently.
func partTarget(fragments []*mp4.Fragment, n int, average time.Duration) time.Duration {
	part := time.Duration(n) * average
	limit := max(part*3/2, 3*average)
	for _, f := range fragments {
		if f.Lasts <= limit {
			part = max(part, f.Lasts)
		}
	}
	return withJitter(part)
}

// partFrames returns the number of frames per part for a desired part duration. Parts may be up to a quarter longer if
// that saves a part per segment, because each short leftover part costs every player two requests.
func partFrames(part, frame, segment time.Duration) int {
	n := max(1, int((part+frame/10)/frame))
	of := int((segment + frame/2) / frame)
	if parts := of / n; parts > 0 {
		if even := (of + parts - 1) / parts; time.Duration(even)*frame <= part*5/4 {
			return even
		}
	}
	return n
}
