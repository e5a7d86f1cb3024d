package hls

import (
	"slices"
	"time"

	"weir/splitter/mp4"
)

// A part is some pictures with their sound.
type part struct {
	number int // of all parts: the next one's name is known whatever segment it will be in
	lasts  time.Duration
	key    bool // it has a picture to begin with
	bytes  []byte
}

// A segment is a list of parts. It begins with a key frame, if they come at all.
type segment struct {
	number int64
	breaks int64 // discontinuities before it
	inits  int   // heads before its own
	head   *mp4.InitSegment
	begins time.Duration
	lasts  time.Duration
	size   int64  // bytes, including the part that is not closed yet
	parts  []part // only ever appended to: states share it
	zero   time.Time
	apart  *apart
}

// take cuts what has come before a fragment if that is due, and gathers the fragment. edge has it begin a segment.
func (m *Muxer) take(f *mp4.Fragment, edge bool) {
	open := &m.segments[len(m.segments)-1]
	lasts := f.Begins - open.begins
	another := f.Head != open.head
	limit := m.segmentLimit(lasts)
	full := open.size+int64(len(f.Bytes)) > limit || f.Key && open.size > limit/2 // cut at a keyframe if possible
	switch {
	case m.count == 0:
	case another || f.Away && f.Key:
		m.cut(f, true, another)
	case edge || full || f.Key && (lasts >= shortest || lasts+f.Begins-m.key > m.TargetDuration()+slack) || lasts >= max(longest, m.TargetDuration()):
		m.cut(f, false, false)
	case f.Away:
		m.closePart() // no part lasts as long as the source was away
	}
	if m.partDuration+f.Lasts > m.terms.Part {
		m.closePart()
	}
	if m.gathered = append(m.gathered, f); f.Key {
		m.key = f.Begins
	}
	m.count++
	m.partDuration += f.Lasts
	m.segments[len(m.segments)-1].size += int64(len(f.Bytes))
	if m.partDuration+f.Lasts > m.terms.Part || m.leavesWhole() { // no other picture has room: it need not be waited for
		m.closePart()
	}
}

// leavesWhole reports whether whole parts follow to the end of the segment if the first one ends here. Only that one may be
// short (rfc8216bis §4.4.4.9), and the last one must not: hls.js takes a segment for loaded without its last 0.2 s if it is
// busy when they come, and then waits for seconds.
func (m *Muxer) leavesWhole() bool {
	return m.count == len(m.gathered) && m.gathered[0].Key && m.count == m.likely%m.room
}

// closePart adds what was gathered to the open segment, in one piece.
func (m *Muxer) closePart() {
	if len(m.gathered) == 0 {
		return
	}
	p, size := part{number: m.parts, lasts: m.partDuration}, 0
	for _, f := range m.gathered {
		size += len(f.Bytes)
	}
	p.bytes = make([]byte, 0, size)
	for _, f := range m.gathered {
		p.bytes = append(p.bytes, f.Bytes...)
		p.key = p.key || f.Key
	}
	clear(m.gathered) // they keep all that follow them
	m.gathered, m.partDuration = m.gathered[:0], 0
	m.parts++
	open := &m.segments[len(m.segments)-1]
	open.parts = append(open.parts, p)
	open.lasts += p.lasts
}

// cut ends the open segment and begins another one with a fragment.
func (m *Muxer) cut(f *mp4.Fragment, breaks, another bool) {
	m.closePart()
	last := m.segments[len(m.segments)-1]
	if !breaks && last.lasts >= shortest {
		m.likely = m.count
	}
	m.count = 0
	s := segment{number: last.number + 1, breaks: last.breaks, inits: last.inits, head: f.Head, begins: f.Begins, zero: m.clock.next(), apart: &apart{}}
	if breaks {
		s.breaks++
	}
	if another {
		s.inits++
	}
	m.segments = append(m.segments, s)
	m.forget()
}

// forget slides the playlist window after a segment is complete, and drops the segments that players can no longer
// ask for. The window is bounded by duration, by count and in bytes.
func (m *Muxer) forget() {
	complete := m.segments[:len(m.segments)-1]
	most := min(m.listed+1, max(listed, int(m.opt.Window/minAverageSegment))) // the media sequence never goes back
	var length time.Duration
	for m.listed = 0; m.listed < most && (m.listed < listed || length < m.opt.Window); m.listed++ {
		length += complete[len(complete)-1-m.listed].lasts
	}
	retained := min(len(complete), m.listed+kept)
	if n := m.countFitting(complete); n < retained {
		retained, m.listed = n, min(m.listed, n, max(n-kept, minWindowSegments))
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
		if size, length = size+g.size, length+g.lasts; size > m.windowLimit(length) {
			break
		}
		n++
	}
	return max(n, 1)
}

// Byte limits. Besides Options.MaxBytes, media may not exceed maxByteRate by its own timestamps, so that a source
// with a slow or stopped clock costs less than a valid stream does.
const (
	minWindowSegments = 3                      // complete segments that fit in MaxBytes besides the open one (RFC 8216 §6.2.2)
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
