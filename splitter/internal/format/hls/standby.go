package hls

import (
	"cmp"
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// A standby muxer is resumed from a copy, and finds its Seam, but cuts nothing. It holds its fragments from the start
// of the copy's open segment on. Promote then continues that segment with the first frame that the copy lacks. All
// listed files are thus the original's, wherever it has cut, and however irregular the GOPs are.

// standby is the state of a muxer with Options.IsStandby.
type standby struct {
	held     []*mp4.Fragment
	size     int64 // of held
	compared int64 // the open segment of the copy at the last comparison
}

// hold keeps fragments. The bound is reached only if the original completes no segment.
func (m *Muxer) hold(fs []*mp4.Fragment) {
	s := &m.standby
	s.held = append(s.held, fs...)
	for _, f := range fs {
		s.size += int64(len(f.Bytes))
	}
	s.dropWhile(func(f *mp4.Fragment) bool {
		length := s.held[len(s.held)-1].Begins - f.Begins
		return s.size > m.segmentLimit(length) || length > maxGOP
	})
}

func (s *standby) dropWhile(isOld func(*mp4.Fragment) bool) {
	for len(s.held) > 0 && isOld(s.held[0]) {
		s.size -= int64(len(s.held[0].Bytes))
		s.held[0].Release()
		s.held[0] = nil // a fragment keeps all later ones alive
		s.held = s.held[1:]
	}
}

// Matches reports whether a standby muxer and its ladder have the frames of a window's last complete segments, at the
// same times. It compares each segment once, and then drops its fragments. The window is sealed, or a copy.
func (m *Muxer) Matches(window *Muxer) bool {
	if (m.ladder == nil) != (window.ladder == nil) {
		return false
	}
	isMatch := true
	for _, c := range window.withLadder() {
		own := m.member(c.name)
		isMatch = own != nil && own.matches(c) && isMatch
	}
	return isMatch
}

func (m *Muxer) matches(c *Muxer) bool {
	g, open := &c.segments[len(c.segments)-2], c.open()
	if m.standby.compared == open.number {
		return true
	}
	m.standby.compared = open.number
	// A ladder's audio has the times of its video, and may come from any rendition.
	isMatch := g.isGap || m.name == AudioMember || m.holdsStartOf(g)
	m.standby.dropWhile(func(f *mp4.Fragment) bool { return f.Begins+f.Lasts < open.start-maxSeamLag })
	return isMatch
}

// holdsStartOf reports whether the first frame of a segment is among the held fragments. If those begin later, the seam
// must do.
func (m *Muxer) holdsStartOf(g *segment) bool {
	held, kind := m.standby.held, g.init.Configs()[0].Kind
	first := framesOf(g.init, kind, g.parts[0].bytes)
	if len(held) == 0 || !m.isSeamless {
		return false
	}
	if len(first) == 0 || held[0].Begins > g.start+maxOverlap {
		return true
	}
	return m.standby.holds(kind, first[0])
}

// holds reports whether a held fragment has a frame at its time.
func (s *standby) holds(kind media.Kind, frame media.Frame) bool {
	tolerance := maxOverlap // each packager may have moved audio by over half a frame
	if kind == media.Video {
		tolerance = min(frame.Duration/3, maxOverlap) + timeResolution
	}
	isSame := func(x media.Frame) bool {
		return (x.PTS-frame.PTS).Abs() <= tolerance && isSameData(x.Data, frame.Data)
	}
	return slices.ContainsFunc(s.held, func(f *mp4.Fragment) bool {
		isNear := f.Begins <= frame.DTS+tolerance && f.Begins+f.Lasts >= frame.DTS-tolerance
		return isNear && slices.ContainsFunc(framesOf(f.Head, kind, f.Bytes), isSame)
	})
}

// HasOpenKeyframes reports whether a standby that Matches a window also has the last keyframe of each open segment, at
// the same time. It may not if the encoder has just been switched, since each edge bridges that in its own way.
func (m *Muxer) HasOpenKeyframes(window *Muxer) bool {
	return !slices.ContainsFunc(window.withLadder(), func(c *Muxer) bool {
		own, g := m.member(c.name), c.open()
		if g.isGap || len(g.parts) == 0 || !own.isSeamless {
			return false
		}
		keys := slices.DeleteFunc(framesOf(g.init, media.Video, g.media()...), func(x media.Frame) bool { return !x.IsKey })
		return len(keys) > 0 && !own.standby.holds(media.Video, keys[len(keys)-1])
	})
}

// HasSeam reports whether a standby muxer, or a rendition of its ladder, has found its Seam.
func (m *Muxer) HasSeam() bool {
	return slices.ContainsFunc(m.withLadder(), func(o *Muxer) bool { return o.isSeamless })
}

// Promote makes a standby muxer and its ladder continue a window that Matches.
func (m *Muxer) Promote(window *Muxer) {
	var end time.Duration
	for _, c := range window.withLadder() {
		own := m.member(c.name)
		own.inherit(c)
		own.isResuming = len(own.open().parts) == 0
		own.awaitSeam()
		if c.End() >= end {
			end = c.End()
			own.clock.Continue(c.open().start, c.open().dates)
		}
		own.publish()
	}
	all := []*Muxer{m}
	if l := m.ladder; l != nil {
		all = *l.members.Load()
		l.opt.IsStandby, l.isResuming = false, false
		l.end, l.resumedAt = end, 0
		l.discontinuity = window.ladder.Continuity().Breaks - 1
	}
	type heldFragment struct {
		*mp4.Fragment
		of *Muxer
	}
	var held []heldFragment
	for _, own := range all {
		for _, f := range own.standby.held {
			held = append(held, heldFragment{f, own})
		}
		own.opt.IsStandby, own.standby = false, standby{}
	}
	if m.ladder != nil { // it recognizes an outage by the order of the fragments
		slices.SortStableFunc(held, func(a, b heldFragment) int { return cmp.Compare(a.Begins, b.Begins) })
	}
	for _, f := range held {
		f.of.Add(f.Fragment)
	}
}
