package hls

import (
	"slices"
	"time"

	"weir/splitter/mp4"
)

// A part is an LL-HLS partial segment: consecutive fragments in one buffer.
type part struct {
	number   int // counted across segments, so the preload hint needs no segment number
	duration time.Duration
	key      bool // it contains a keyframe
	bytes    []byte
}

// A segment is a list of parts. It starts with a keyframe, unless a duration or byte limit forced the cut.
type segment struct {
	number          int64
	discontinuities int64 // discontinuity sequence number
	initNumber      int   // number of its init segment
	init            *mp4.InitSegment
	start           time.Duration
	duration        time.Duration
	size            int64  // bytes, including the part that is not closed yet
	parts           []part // append only, because states share it
	zero            time.Time
	derived         *derivedForms
}

// addFragment adds f to the open part, first ending the part or the segment if that is due. If edge is set, f starts a
// new segment.
func (m *Muxer) addFragment(f *mp4.Fragment, edge bool) {
	open := &m.segments[len(m.segments)-1]
	elapsed := f.Begins - open.start
	newInit := f.Head != open.init
	limit := m.segmentLimit(elapsed)
	full := open.size+int64(len(f.Bytes)) > limit || f.Key && open.size > limit/2 // cut at a keyframe if possible
	switch {
	case m.frameCount == 0:
	case newInit || f.Away && f.Key:
		m.startSegment(f, true, newInit)
	case edge || full || f.Key && (elapsed >= minSegmentDuration || elapsed+f.Begins-m.lastKey > m.TargetDuration()+
		targetTolerance) || elapsed >= max(maxSegmentDuration, m.TargetDuration()):
		m.startSegment(f, false, false)
	case f.Away:
		m.closePart() // so that no part spans the gap
	}
	if m.partDuration+f.Lasts > m.continuity.Part {
		m.closePart()
	}
	if m.pending = append(m.pending, f); f.Key {
		m.lastKey = f.Begins
	}
	m.frameCount++
	m.partDuration += f.Lasts
	m.segments[len(m.segments)-1].size += int64(len(f.Bytes))
	// no further frame fits, so do not wait for it
	if m.partDuration+f.Lasts > m.continuity.Part || m.shouldEndFirstPart() {
		m.closePart()
	}
}

// shouldEndFirstPart reports whether the segment's first part should end now, so that the remaining frames fill whole
// parts. Only the first part may be short (rfc8216bis §4.4.4.9). A short last part must be avoided: if hls.js is busy
// when the last 0.2 s arrive, it considers the segment loaded without them, and then stalls for seconds.
func (m *Muxer) shouldEndFirstPart() bool {
	return m.frameCount == len(m.pending) && m.pending[0].Key && m.frameCount == m.expectedFrames%m.framesPerPart
}

// closePart joins the pending fragments into a new part of the open segment.
func (m *Muxer) closePart() {
	if len(m.pending) == 0 {
		return
	}
	p, size := part{number: m.partCount, duration: m.partDuration}, 0
	for _, f := range m.pending {
		size += len(f.Bytes)
	}
	p.bytes = make([]byte, 0, size)
	for _, f := range m.pending {
		p.bytes = append(p.bytes, f.Bytes...)
		p.key = p.key || f.Key
	}
	clear(m.pending) // a fragment keeps all later ones alive
	m.pending, m.partDuration = m.pending[:0], 0
	m.partCount++
	open := &m.segments[len(m.segments)-1]
	open.parts = append(open.parts, p)
	open.duration += p.duration
}

// startSegment completes the open segment and opens a new one that starts at f.
func (m *Muxer) startSegment(f *mp4.Fragment, discontinuity, newInit bool) {
	m.closePart()
	last := m.segments[len(m.segments)-1]
	if !discontinuity && last.duration >= minSegmentDuration {
		m.expectedFrames = m.frameCount
	}
	m.frameCount = 0
	s := segment{
		number: last.number + 1, discontinuities: last.discontinuities, initNumber: last.initNumber, init: f.Head,
		start: f.Begins, zero: m.clock.next(), derived: &derivedForms{},
	}
	if discontinuity {
		s.discontinuities++
	}
	if newInit {
		s.initNumber++
	}
	m.segments = append(m.segments, s)
	m.slideWindow()
}

// slideWindow slides the playlist window after a segment is complete, and drops the segments that players can no longer
// ask for. The window is bounded by duration, by count and in bytes.
func (m *Muxer) slideWindow() {
	complete := m.segments[:len(m.segments)-1]
	limit := min(m.listed+1, max(minListed, int(m.opt.Window/minAverageSegment))) // the media sequence never goes back
	var length time.Duration
	for m.listed = 0; m.listed < limit && (m.listed < minListed || length < m.opt.Window); m.listed++ {
		length += complete[len(complete)-1-m.listed].duration
	}
	retained := min(len(complete), m.listed+extraRetained)
	if n := m.countFitting(complete); n < retained {
		retained, m.listed = n, min(m.listed, n, max(n-extraRetained, minWindowSegments))
	}
	if old := len(complete) - retained; old > 0 {
		m.segments = append([]segment(nil), m.segments[old:]...)
	}
}

// countFitting returns how many of the newest complete segments fit in the window's byte limit, at least one.
func (m *Muxer) countFitting(complete []segment) (n int) {
	var size int64
	var length time.Duration
	for _, g := range slices.Backward(complete) {
		if size, length = size+g.size, length+g.duration; size > m.windowLimit(length) {
			break
		}
		n++
	}
	return max(n, 1)
}

// Byte limits. Besides Options.MaxBytes, media may not exceed maxByteRate by its own timestamps, so that a source
// with a slow or stopped clock costs less than a valid stream does.
const (
	// complete segments that fit in MaxBytes besides the open one (RFC 8216 §6.2.2)
	minWindowSegments = 3
	minAverageSegment = 500 * time.Millisecond // bounds the segment count when every keyframe is a discontinuity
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
