package hls

import (
	"bytes"
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
)

// A muxer in a ladder keeps its playlist going while its rendition is missing, with segments that are marked as gaps
// (rfc8216bis §6.2.1). Players then switch to another rendition.

// maxOverlap is how far a fragment may start before the end of the previous one, as after a correction of its clock.
const maxOverlap = 30 * time.Millisecond

// maxCorrection is the longest hole that is left between two segments, and not listed as a gap. A gap starts a DASH
// Period without its rendition, and dash.js stalls for seconds at one that is too short to end that Period again.
const maxCorrection = 500 * time.Millisecond

// End returns the time up to which the muxer has media or a gap, or 0.
func (m *Muxer) End() time.Duration {
	if m.segments == nil {
		return 0
	}
	return m.open().start + m.elapsed()
}

// OpenGap returns the segment that is still growing, if it is a gap. Unlike FillGap, it is safe for concurrent use.
func (m *Muxer) OpenGap() (gap Segment, ok bool) {
	s := m.current.Load()
	if s.segments == nil || !s.open().isGap {
		return Segment{}, false
	}
	return s.open().export(), true
}

// FillGap declares that a muxer of a ladder has no media until the given time. It continues at a keyframe after that.
func (m *Muxer) FillGap(until time.Duration) {
	if !m.isCutting() {
		return
	}
	before := m.partCount
	m.fillGap(until)
	if m.partCount > before {
		m.publish()
	}
}

func (m *Muxer) fillGap(until time.Duration) {
	for until-m.End() >= timeResolution {
		start, g := m.End(), m.open()
		isAfterOutage := m.ladder.discontinuityAt(until) != g.discontinuities
		if isAfterOutage || m.isResuming {
			start = max(start, m.ladder.resumedAt)
		}
		if until-start < timeResolution {
			return
		}
		if !g.isGap || isAfterOutage || m.elapsed() >= cellDuration {
			m.startMemberSegment(&mp4.Fragment{Head: g.init, Begins: start})
			m.open().isGap = true
		}
		m.extendPart(min(until-start, cellDuration-m.elapsed()))
	}
}

// addToMember is addFragment for a muxer in a ladder.
func (m *Muxer) addToMember(f *mp4.Fragment) {
	if m.isResuming && f.Begins < m.ladder.resumedAt { // it would repeat history before the discontinuity
		return
	}
	g, hole := m.open(), f.Begins-m.End()
	isAfterOutage := m.ladder.discontinuityAt(f.Begins) != g.discontinuities
	needsGap := hole > maxCorrection && (m.isResuming || m.elapsed()+hole > m.longestSegment())
	isInterrupted := g.isGap || m.isResuming || isAfterOutage || needsGap
	m.needsKey = hole+m.overlap < -maxOverlap || (m.needsKey || isInterrupted) && !f.Key
	if (g.isGap || needsGap) && !isAfterOutage {
		m.fillGap(f.Begins)
	}
	if m.needsKey {
		return
	}
	mayBeNewPackager := m.name != AudioMember || m.isResuming // otherwise a further audio track has changed
	if f.Head != g.init && mayBeNewPackager && bytes.Equal(f.Head.Bytes, g.init.Bytes) {
		m.replaceInit(g.init, f.Head)
	}
	if isInterrupted || f.Head != m.open().init {
		m.startMemberSegment(f)
	}
	m.addFragment(f, false)
	m.overlap = max(0, m.End()-f.Begins-f.Lasts)
}

// startMemberSegment starts a segment at f. An open segment that is empty is used for it.
func (m *Muxer) startMemberSegment(f *mp4.Fragment) {
	if m.isResuming {
		m.completeInherited()
	}
	g := m.open()
	isNewInit := f.Head != g.init
	isEmpty := m.frameCount == 0 && len(g.parts) == 0 && !g.isGap && !m.isPaused
	if m.isResuming || isEmpty {
		m.segments, m.isResuming = m.segments[:len(m.segments)-1], false
		m.appendSegment(f, false, isNewInit)
		return
	}
	m.startSegment(f, false, isNewInit)
}

// maxStragglers is how many frames from before an outage a depacketizer may release only after it.
const maxStragglers = 2

// dropStragglers returns the fragments to add after Pause. It holds back those that continue the last segment, and
// drops them if a gap follows at once. They would make a segment that other renditions lack, and so shift its numbers.
func (m *Muxer) dropStragglers(fs []*mp4.Fragment) []*mp4.Fragment {
	all, end := slices.Concat(m.stragglers, fs), m.End()
	m.stragglers = nil
	for i, f := range all {
		if f.Begins-end > maxOverlap {
			return all[i:]
		}
		if i == maxStragglers {
			return all
		}
		end = f.Begins + f.Lasts
	}
	m.stragglers = all
	return nil
}
