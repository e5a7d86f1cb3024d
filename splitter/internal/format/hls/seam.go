package hls

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// maxSeamLag is how far a successor's flow may be behind the last frame of the sealed muxer.
const maxSeamLag = 500 * time.Millisecond

// A Seam looks for the last keyframes of a sealed muxer in the flow of its successor. It compares bytes, since the two
// may have sessions with unrelated timestamps. It is a frames.Sink.
type Seam struct {
	media.PlainSink
	IsFound bool
	Offset  time.Duration // moves the flow's times to the muxer's timeline
	GOP     time.Duration // the muxer's recentGOP, or the shorter of its last two if neither fits in a segment
	// IsAligned says that the muxer's keyframes have been those of the other renditions of its ladder.
	IsAligned bool

	track     media.Track
	keys      []media.Frame  // the last of each part, newest first, back to one that the flow must have had
	end       time.Duration  // of the muxer
	candidate *time.Duration // the offset by the latest match
}

// Seam returns a Seam for the muxer's first track. It finds nothing unless m has been resumed.
func (m *Muxer) Seam(t media.Track) Seam {
	s := Seam{track: t}
	if m == nil || !m.isResuming {
		return s
	}
	// A player that joined at such a segment would have no keyframe. Only a recording prefers that to a repeated GOP.
	wouldLackKey := t.Kind == media.Video && m.open().mayStartInGOP && len(m.open().parts) == 0
	if wouldLackKey && !m.opt.IsRecorded {
		return s
	}
	s.end, s.GOP = m.End(), cmp.Or(m.recentGOP(), min(m.gops[0], m.gops[1]))
	s.IsAligned = m.ladder != nil && m.ladder.wasAligned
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
	m.opt.resumed(true)
	m.awaitSeam()
	if l := m.ladder; l != nil && l.isResuming {
		l.isResuming, l.discontinuity, l.resumedAt = false, l.discontinuity-1, 0
		for _, o := range l.Members() {
			if o.name == AudioMember {
				o.Continue()
			}
		}
	}
}

// awaitSeam makes the muxer drop the frames that its window has.
func (m *Muxer) awaitSeam() {
	m.isSeamless = true
	m.audioSeam, m.videoSeam = newAudioSeam(m.segments), videoSeam{}
	for _, g := range slices.Backward(m.segments) {
		if video := framesOf(g.init, media.Video, g.media()...); video != nil {
			m.videoSeam.last = video[len(video)-1].Data
			return
		}
	}
}

// A videoSeam checks that a successor's first new frame follows the window's last. Times do not prove that: two edges
// may switch to another encoder at different frames, and a decoder fails at a frame whose references are missing.
type videoSeam struct {
	last      []byte
	isReached bool // the latest repeat was that frame
}

// crossSeam returns the fragments that the sealed muxer has not had. If the first one cannot continue its last GOP,
// the muxer resumes at a keyframe after all.
func (m *Muxer) crossSeam(fs []*mp4.Fragment) []*mp4.Fragment {
	for i, f := range fs {
		if !m.isRepeat(f) {
			m.isSeamless = false
			m.continueWith(f)
			return fs[i:]
		}
		if video := framesOf(f.Head, media.Video, f.Bytes); video != nil {
			m.videoSeam.isReached = isSameData(video[len(video)-1].Data, m.videoSeam.last)
		}
		if f.Key {
			m.lastKey = f.Begins
			m.lastCell, _ = m.cellOf(f)
		}
	}
	return nil
}

// continueWith prepares the open segment for the first fragment after the seam.
func (m *Muxer) continueWith(f *mp4.Fragment) {
	hole, init := f.Begins-m.End(), m.open().init
	isDecodable := f.Key || m.videoSeam.isReached || m.open().isGap // after a gap, the muxer waits for a keyframe
	m.videoSeam = videoSeam{}
	if !isDecodable {
		m.breakAt(f.Begins)
		return
	}
	if !bytes.Equal(f.Head.Bytes, init.Bytes) {
		return
	}
	m.replaceInit(init, f.Head)
	if !m.isResuming || hole >= max(f.Lasts, maxOverlap) {
		return
	}
	isEmpty := len(m.open().parts) == 0
	if isEmpty && hole.Abs() >= timeResolution {
		m.startMemberSegment(f)
	}
	m.isResuming, m.open().endsAtKey = false, isEmpty && !f.Key
}

// breakAt makes the muxer go on with its next keyframe, after a discontinuity in all of its ladder.
func (m *Muxer) breakAt(at time.Duration) {
	m.isResuming = true
	if l := m.ladder; l != nil && l.discontinuity == m.open().discontinuities {
		l.discontinuity, l.resumedAt = l.discontinuity+1, at
	}
}

// isRepeat reports whether the sealed muxer has had f. Without video, joinAudio has left nothing of such a fragment.
func (m *Muxer) isRepeat(f *mp4.Fragment) bool {
	return f.Lasts == 0 || f.Head.HasVideo() && f.Begins-m.End() < -f.Lasts/2
}

// joinAudio rewrites the new fragments, up to the first that has new audio.
func (m *Muxer) joinAudio(fs []*mp4.Fragment) {
	for i := 0; i < len(fs) && m.audioSeam != nil; i++ {
		m.audioSeam.collect(fs[i])
		if m.isRepeat(fs[i]) {
			continue
		}
		audio := m.audioSeam.newFrames()
		replaceAudio(fs[i], audio)
		if audio != nil {
			m.audioSeam = nil
		}
	}
}

// An audioSeam makes a successor's audio start with the frame after the sealed muxer's last. Whole fragments cannot do
// that: two packagers group audio differently if their sessions differ in timestamps, or in how they interleave tracks.
type audioSeam struct {
	last     media.Frame
	distance time.Duration // in time, to the nearest frame with the same data; silence has many
	pending  []media.Frame // after that one
}

// newAudioSeam returns the audioSeam that follows the given segments, or nil if they have no audio.
func newAudioSeam(sealed []segment) *audioSeam {
	for _, g := range slices.Backward(sealed) {
		if audio := framesOf(g.init, media.Audio, g.media()...); audio != nil {
			return &audioSeam{last: audio[len(audio)-1], distance: maxSeamLag}
		}
	}
	return nil
}

// collect takes the new audio of f. Times decide only until the data has matched, since each packager may have moved
// the audio by over half a frame.
func (s *audioSeam) collect(f *mp4.Fragment) {
	for _, x := range framesOf(f.Head, media.Audio, f.Bytes) {
		switch step := x.PTS - s.last.PTS; {
		case step.Abs() < s.distance && isSameData(x.Data, s.last.Data):
			s.distance, s.pending = step.Abs(), nil
		case s.distance < maxSeamLag || step > x.Duration/2:
			s.pending = append(s.pending, x)
		}
	}
}

// isSameData compares the ends of two frames. A flow may prepend parameter sets, and the header and the CRC of a FLAC
// frame depend on its number.
func isSameData(a, b []byte) bool {
	end := func(b []byte) []byte { return b[max(0, len(b)-128):max(0, len(b)-2)] }
	return bytes.HasSuffix(end(a), end(b)) || bytes.HasSuffix(end(b), end(a))
}

// newFrames returns the pending frames, or nil while a nearer match may follow, as in a steady tone.
func (s *audioSeam) newFrames() []media.Frame {
	if n := len(s.pending); n > 0 && s.distance < maxSeamLag && s.pending[n-1].PTS-s.last.PTS < s.distance {
		return nil
	}
	return s.pending
}

// replaceAudio replaces the audio frames of f.
func replaceAudio(f *mp4.Fragment, audio []media.Frame) {
	var b mp4.FragmentBuilder
	tracks := map[media.Kind][]media.Frame{media.Video: framesOf(f.Head, media.Video, f.Bytes), media.Audio: audio}
	for i, c := range f.Head.Configs() {
		addTrack(&b, i+1, c, tracks[c.Kind])
	}
	f.Bytes = b.Fragment(0)
	if !f.Head.HasVideo() {
		skipped := f.Lasts
		if audio != nil {
			skipped = audio[0].DTS - f.Begins
		}
		f.Begins, f.PTS, f.Lasts = f.Begins+skipped, f.PTS+skipped, f.Lasts-skipped
	}
}

func addTrack(b *mp4.FragmentBuilder, id int, c *mp4.TrackConfig, frames []media.Frame) {
	for i, x := range frames {
		if i == 0 {
			b.StartTrack(id, c.Ticks(x.DTS))
		}
		b.Add(x.Data, int(c.Ticks(x.Duration)), int(c.Ticks(x.PTS)-c.Ticks(x.DTS)), x.IsKey)
	}
}

// framesOf returns a copy of the video or audio frames in fragments.
func framesOf(init *mp4.InitSegment, kind media.Kind, fragments ...[]byte) []media.Frame {
	i := slices.IndexFunc(init.Configs(), func(c *mp4.TrackConfig) bool { return c.Kind == kind })
	if i < 0 {
		return nil
	}
	return init.Track(i).Frames(bytes.Join(init.SplitTracks(fragments...)[i].Fragment(0, 0), nil))
}
