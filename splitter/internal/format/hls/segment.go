package hls

import (
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media/timeline"
)

// A segment is a list of parts. It starts with a keyframe, unless a duration or byte limit forced the cut.
type segment struct {
	number          int64
	tag             string // of the muxer that has completed it
	discontinuities int64  // discontinuity sequence number
	initNumber      int    // number of its init segment
	init            *mp4.InitSegment
	program         *mp4.Program // of its last fragment; may be nil
	start           time.Duration
	duration        time.Duration
	size            int64            // bytes, including the part that is not closed yet
	extraSize       int64            // bytes of further audio and of ID3 tags
	keySize         int              // bytes of its first fragment if that is a keyframe, or else 0
	isGap           bool             // it has only fillers; see FillGap
	isRefresh       bool             // that keyframe is only an intra refresh
	mayStartInGOP   bool             // release 10 has ended the previous segment wherever it was sealed
	endsAtKey       bool             // it has the rest of a GOP that another muxer has begun
	hasCatchUp      bool             // it has a GOP with compressed timestamps; see flow.StartInstant
	parts           []partialSegment // append only, because states share it
	dates           timeline.Span
	date            time.Time // of media time 0 in playlists: dates.Zero, unless Options.Date is set
	rates           rates     // of the stream when the segment was complete
	derived         *segmentFormatCache
}

func (g *segment) end() time.Duration { return g.start + g.duration }

// media returns the segment's fragments, in one buffer per part.
func (g *segment) media() [][]byte {
	pieces := make([][]byte, 0, len(g.parts))
	for _, p := range g.parts {
		if !p.filler {
			pieces = append(pieces, p.bytes)
		}
	}
	return pieces
}

// open returns the segment that is not complete yet.
func (m *Muxer) open() *segment { return &m.segments[len(m.segments)-1] }

// elapsed returns the duration of the open segment, including the open part.
func (m *Muxer) elapsed() time.Duration { return m.open().duration + m.partDuration }

// longestSegment returns the longest duration that rounds to the target duration (RFC 8216 §4.3.3.1).
func (m *Muxer) longestSegment() time.Duration { return m.TargetDuration() + 490*time.Millisecond }

// addFragment adds f to the open segment. It first starts a new segment if one is due, or if edge is set to force one.
// A time gap before f extends the open segment if it fits there, and is a discontinuity otherwise.
func (m *Muxer) addFragment(f *mp4.Fragment, edge bool) {
	newInit := f.Head != m.open().init
	hole := f.Begins - m.open().start - m.elapsed()
	startsCell := false
	if f.Key {
		cell, phase := m.cellOf(f)
		startsCell, m.lastCell = cell != m.lastCell, cell
		m.cellEnd = f.Begins - phase + cellDuration
	}
	switch hasHole := hole >= timeResolution; {
	case m.isPaused:
		m.startSegment(f, newInit || f.Away || hole > maxOverlap, newInit)
	case m.frameCount == 0:
	case newInit || f.Away || hasHole && m.elapsed()+hole > m.longestSegment():
		m.startSegment(f, true, newInit)
	default:
		if hasHole {
			m.extendPart(hole)
		}
		isForced := edge || m.isFull(f) || m.splices.cutsAt(f)
		if isForced || m.shouldEndSegment(f, startsCell) {
			m.startSegment(f, false, false)
		}
	}
	if m.frameCount == 0 {
		f.Bytes = f.StartBytes()
	}
	m.open().program = f.Program
	if f.Head.HasVideo() && f.Lasts < timeResolution {
		m.open().hasCatchUp = true
	}
	m.splices.apply(f, m.open())
	if f.Key {
		m.lastKey, m.gops = f.Begins, [2]time.Duration{f.Begins - m.lastKey, m.gops[0]}
		m.keyCount++
		if m.frameCount == 0 {
			m.open().keySize, m.open().isRefresh = len(f.Bytes), f.IntraRefresh
		}
	}
	m.frameCount++
	m.open().size += int64(len(f.Bytes))
	m.addToPart(f, min(f.Lasts, m.longestSegment()))
}

// isFull reports whether the open segment must end before f because of its byte limit. If f is a keyframe, half the
// limit is enough.
func (m *Muxer) isFull(f *mp4.Fragment) bool {
	size, limit := m.open().size+m.open().extraSize, m.segmentLimit(m.elapsed())
	return size+int64(len(f.Bytes)) > limit || f.Key && size > limit/2
}

// Segments start at the first keyframe in each cell of a grid on the source's clock, so the cuts do not depend on when
// a muxer started.
const (
	cellDuration = 2 * time.Second
	// cellLead moves the grid away from whole seconds, where many encoders put their keyframes, give or take a rounding
	// error.
	cellLead = cellDuration - minSegmentDuration
)

// cellOf returns the grid cell in which f starts, and the time from the start of that cell.
func (m *Muxer) cellOf(f *mp4.Fragment) (cell int64, phase time.Duration) {
	at := m.opt.SourceTime(f) + cellLead
	return int64(at / cellDuration), at % cellDuration
}

// shouldEndSegment reports whether the open segment ends before fragment f. startsCell says that f is the first
// keyframe in its grid cell. Other cuts only keep the target duration, which cannot change: at a keyframe if the next
// would come too late, or within a longer GOP. If long GOPs recur, each is cut into equal segments, so that the next
// keyframe starts a segment again.
func (m *Muxer) shouldEndSegment(f *mp4.Fragment, startsCell bool) bool {
	elapsed, longest := m.elapsed(), m.longestSegment()
	isRestOfGOP := m.open().keySize == 0 // if it is short, every long GOP would end in a short segment
	switch {
	case f.Key && m.open().endsAtKey:
		return true
	case elapsed+f.Lasts > longest, startsCell && elapsed >= minGridDuration && !isRestOfGOP:
		return true
	case f.Key && !isRestOfGOP && elapsed >= minGridDuration && elapsed+m.recentGOP() > longest:
		return true // an extra keyframe, as at a splice, has shortened a GOP
	case elapsed < minCutDuration:
		return false
	case f.Key:
		return isRestOfGOP || elapsed+f.Begins-m.lastKey > m.TargetDuration()+targetTolerance
	}
	nextKey := m.lastKey + min(m.gops[0], m.gops[1]) - m.open().start
	return nextKey > longest && elapsed >= nextKey/(nextKey/longest+1)
}

// recentGOP returns the longer of the last two GOPs, among those that fit in a segment.
func (m *Muxer) recentGOP() (longer time.Duration) {
	for _, gop := range m.gops {
		if gop <= m.longestSegment() {
			longer = max(longer, gop)
		}
	}
	return longer
}

// isCutting reports whether the muxer has an open segment that it may extend.
func (m *Muxer) isCutting() bool { return m.segments != nil && !m.isSealed && !m.opt.IsStandby }

// Pause completes the open segment, so that players get the last frames of a source that has stopped. It must not be
// called concurrently with Add, which may follow.
func (m *Muxer) Pause() {
	if !m.isCutting() || m.elapsed() < timeResolution {
		return
	}
	m.startSegment(&mp4.Fragment{Head: m.open().init, Begins: m.End()}, false, false)
	m.isPaused = true
	m.publish()
}

// startSegment completes the open segment and opens a new one that starts at f.
func (m *Muxer) startSegment(f *mp4.Fragment, discontinuity, newInit bool) {
	if m.isPaused {
		m.segments, m.isPaused, m.stragglers = m.segments[:len(m.segments)-1], false, nil
		m.appendSegment(f, discontinuity, newInit)
		return
	}
	m.closePart()
	last := m.open()
	last.tag = m.tag
	whole := m.clock.Span(last.start, last.duration)
	last.dates.Stretch, last.dates.Overlap, last.dates.Knots = whole.Stretch, whole.Overlap, whole.Knots
	if m.isTypical() {
		m.rates.measure(last)
		m.rates.countFrames(last, m.frameCount)
	}
	last.rates = m.rates
	if !discontinuity {
		m.expectedFrames = m.predictFrames(last, f)
	}
	m.appendSegment(f, discontinuity, newInit)
	m.slideWindow()
}

// appendSegment opens a segment that starts at f.
func (m *Muxer) appendSegment(f *mp4.Fragment, discontinuity, newInit bool) {
	last := m.open()
	m.frameCount, m.keyCount, m.partDuration = 0, 0, 0
	s := segment{
		number: last.number + 1, discontinuities: last.discontinuities, initNumber: last.initNumber, init: f.Head,
		program: last.program, start: f.Begins, derived: &segmentFormatCache{},
	}
	if discontinuity && m.ladder == nil {
		s.discontinuities++
	}
	if newInit {
		s.initNumber = m.nextInit(s.initNumber)
	}
	m.place(&s, last, f)
	m.segments = append(m.segments, s)
}

// predictFrames returns how many frames the segment that starts at f will have, if the GOPs stay as they were in last.
func (m *Muxer) predictFrames(last *segment, f *mp4.Fragment) int {
	gop := last.duration / time.Duration(max(m.keyCount, 1))
	hasWholeGOPs := f.Key && last.keySize > 0 && gop > 0
	switch {
	case hasWholeGOPs:
		_, phase := m.cellOf(f)
		gops := min((cellDuration-phase+gop-1)/gop, (m.TargetDuration()+targetTolerance)/gop)
		return max(int(gops), 1) * m.frameCount / m.keyCount
	case last.duration >= minSegmentDuration:
		return m.frameCount
	}
	return m.expectedFrames
}

// slideWindow slides the playlist window after a segment is complete, and drops the segments that players can no longer
// ask for. The window is bounded by duration, by count and in bytes.
func (m *Muxer) slideWindow() {
	complete := m.segments[:len(m.segments)-1]
	most := max(minListed, int(m.opt.Window/minAverageSegment))
	limit := min(m.listed+1, max(most, maxShortSegments)) // the media sequence never goes back
	var length time.Duration
	for m.listed = 0; m.listed < limit; m.listed++ {
		if length >= minWindowSegments*m.TargetDuration() && // RFC 8216 §6.2.2
			(m.listed >= most || m.listed >= minListed && length >= m.opt.Window) {
			break
		}
		length += complete[len(complete)-1-m.listed].duration
	}
	retained := min(len(complete), max(m.listed+extraRetained, m.countJoined(complete)))
	if n := m.countFitting(complete); n < retained {
		retained, m.listed = n, min(m.listed, n, max(n-extraRetained, minWindowSegments))
	}
	if old := len(complete) - retained; old > 0 {
		m.segments = append([]segment(nil), m.segments[old:]...)
	}
	oldest := &m.segments[0]
	m.cues.prune(oldest.start)
	m.splices.prune(oldest.date.Add(oldest.start))
}

// countFitting returns how many of the newest complete segments fit in the window's byte limit, at least one.
func (m *Muxer) countFitting(complete []segment) (n int) {
	var size int64
	var length time.Duration
	for _, g := range slices.Backward(complete) {
		size, length = size+g.size+g.extraSize, length+g.duration
		if size > m.windowLimit(length) {
			break
		}
		n++
	}
	return max(n, 1)
}

// Limits on the media that a muxer holds, besides Options.MaxBytes. It holds at most maxByteRate bytes per second of
// media time, so that a source with a slow or stopped clock takes less memory than a valid stream may.
const (
	// minWindowSegments is how many complete segments must fit in MaxBytes besides the open one (RFC 8216 §6.2.2).
	minWindowSegments = 3
	minAverageSegment = 500 * time.Millisecond // bounds the segment count when every keyframe is a discontinuity
	maxShortSegments  = 256                    // bounds it while the playlist is shorter than three target durations
	maxByteRate       = 200e6 / 8
	segmentAllowance  = 16 << 20 // bytes that a segment may have above maxByteRate: the largest frame
)

// segmentLimit returns the most bytes that a segment of the given duration may have.
func (m *Muxer) segmentLimit(d time.Duration) int64 {
	return min(m.opt.MaxBytes/(minWindowSegments+1), segmentAllowance+int64(max(d, 0).Seconds()*maxByteRate))
}

// windowLimit returns the most bytes that complete segments of the given total duration may have.
func (m *Muxer) windowLimit(d time.Duration) int64 {
	return minWindowSegments * m.segmentLimit(d/minWindowSegments)
}
