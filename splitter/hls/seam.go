package hls

import (
	"bytes"
	"slices"
	"time"

	"weir/splitter/internal/format/media"
	"weir/splitter/mp4"
)

// maxSeamLag is how far a successor's flow may be behind the last frame of the sealed muxer.
const maxSeamLag = 500 * time.Millisecond

// A Seam looks for the last keyframes of a sealed muxer in the flow of its successor. It compares bytes, since the two
// may have sessions with unrelated timestamps. It is a frames.Sink.
type Seam struct {
	IsFound bool
	Offset  time.Duration // moves the flow's times to the muxer's timeline

	track     media.Track
	keys      []media.Frame  // the last of each part, newest first, back to one that the flow must have had
	end       time.Duration  // of the muxer
	candidate *time.Duration // the offset by the latest match
}

// Seam returns a Seam for the muxer's first track. It finds nothing unless m has been resumed, and is recorded.
func (m *Muxer) Seam(t media.Track) Seam {
	s := Seam{track: t}
	if m == nil || !m.isResuming || !m.opt.IsRecorded {
		return s
	}
	s.end = m.End()
	for _, g := range slices.Backward(m.segments) {
		for _, p := range slices.Backward(g.parts) {
			key, pts := g.init.SplitTracks(p.bytes)[0].LastKey()
			if len(key) == 0 {
				continue
			}
			at := g.init.Configs()[0].Time(pts)
			s.keys = append(s.keys, media.Frame{Data: key[len(key)/2:], PTS: at}) // a flow may prepend parameter sets
			if at < s.end-maxSeamLag {
				return s
			}
		}
	}
	return s
}

// Tracks implements frames.Sink.
func (s *Seam) Tracks() []media.Track { return []media.Track{s.track} }

// WriteFrame implements frames.Sink. A keyframe counts once the rest of the muxer's media has followed it, because a
// still picture repeats its keyframes.
func (s *Seam) WriteFrame(f *media.Frame) {
	i := slices.IndexFunc(s.keys, func(key media.Frame) bool { return f.IsKey && bytes.HasSuffix(f.Data, key.Data) })
	if i >= 0 {
		s.candidate = new(s.keys[i].PTS - f.PTS)
	}
	if s.candidate != nil && f.PTS+*s.candidate >= s.end-maxSeamLag {
		s.IsFound, s.Offset = true, *s.candidate
	}
}

// Continue declares that the fragments will be moved by the offset of the muxer's Seam. The muxer then goes on with the
// first frame that it lacks, and without a discontinuity. So does the audio of its ladder.
func (m *Muxer) Continue() {
	m.isSeamless, m.clock.zero = true, m.open().zero
	if l := m.ladder; l != nil && l.isResuming {
		l.isResuming, l.discontinuity, l.resumedAt = false, l.discontinuity-1, 0
		for _, o := range l.Members() {
			o.isSeamless = o.isSeamless || o.name == AudioMember
		}
	}
}

// crossSeam returns the fragments that the sealed muxer has not had. If the first one cannot continue its last GOP,
// the muxer resumes at a keyframe after all.
func (m *Muxer) crossSeam(fs []*mp4.Fragment) []*mp4.Fragment {
	for i, f := range fs {
		hole, init := f.Begins-m.End(), m.open().init
		if hole >= -f.Lasts/2 {
			m.isSeamless = false
			if hole < f.Lasts && bytes.Equal(f.Head.Bytes, init.Bytes) {
				m.replaceInit(init, f.Head)
				m.startMemberSegment(f)
				m.open().endsAtKey = !f.Key
			}
			return fs[i:]
		}
		if f.Key {
			m.lastKey = f.Begins
			m.lastCell, _ = m.cellOf(f)
		}
	}
	return nil
}
