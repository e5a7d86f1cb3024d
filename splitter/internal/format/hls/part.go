package hls

import (
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A partialSegment is an LL-HLS partial segment: consecutive fragments in one buffer.
//
// A part may not exceed the part target, and must reach 85% of it unless it has a keyframe or ends its segment
// (rfc8216bis §4.4.4.9). AVPlayer refuses a playlist with a longer part, and stops if the target changes. After a
// change of the frame rate, there may be no whole number of frames within those bounds. The boundary between two parts
// then lies inside a frame, and a frame that outlasts its part is followed by fillers. The parts of a segment always
// add up to its true duration.
type partialSegment struct {
	number   int    // counted across segments, so the preload hint needs no segment number
	tag      string // of the muxer that has made it
	duration time.Duration
	key      bool // it contains a keyframe
	filler   bool // no frame starts in it; bytes is a fragment without samples, which the segment leaves out
	bytes    []byte
	audio    []mp4.TrackRun // by track of the segment's program; empty for the one in bytes
	tags     []mp4.Event    // ID3
}

// timeResolution is the shortest gap between fragments, and the shortest duration of an empty filler part. Anything
// shorter is a rounding error.
const timeResolution = time.Millisecond

// addToPart adds fragment f, of duration d, to the LL-HLS part being built, or to a new part if it does not fit.
func (m *Muxer) addToPart(f *mp4.Fragment, d time.Duration) {
	target := m.continuity.Part
	if excess := m.partDuration + d - target; excess > 0 && len(m.pending) > 0 {
		// f does not fit, so end the current part before it. The part's declared duration may include some of f's. That
		// keeps the part from being too short, and avoids an empty filler part when f is longer than the part target.
		m.cutPart(min(max(m.partDuration, m.shortestPart(), excess), target))
	}
	m.pending = append(m.pending, f)
	m.extendPart(d)
	// Close the part now if another frame of this duration would not fit.
	if m.partDuration+d > target && m.partDuration >= m.shortestPart() || m.shouldEndFirstPart() {
		m.closePart()
	}
}

// shortestPart returns the minimum duration of the LL-HLS part being built, if it is not the last of its segment.
func (m *Muxer) shortestPart() time.Duration {
	if m.hasPendingKey() {
		return 0
	}
	return m.fullPart()
}

// fullPart returns the shortest duration that is still 85% of the part target after rounding.
func (m *Muxer) fullPart() time.Duration { return m.continuity.Part * 851 / 1000 }

func (m *Muxer) hasPendingKey() bool { return slices.ContainsFunc(m.pending, isIndependent) }

// isIndependent reports whether fragment f can be decoded without earlier frames. An intra-refresh recovery point
// cannot, although a segment may start at one.
func isIndependent(f *mp4.Fragment) bool { return f.Key && !f.IntraRefresh }

// shouldEndFirstPart reports whether the segment's first part should end now, so that the remaining frames fill whole
// parts. That avoids a short last part; see shortCut.
func (m *Muxer) shouldEndFirstPart() bool {
	return m.frameCount == len(m.pending) && isIndependent(m.pending[0]) &&
		m.frameCount == m.expectedFrames%m.framesPerPart
}

// extendPart adds d to the duration of the LL-HLS part being built. Whenever that exceeds the part target, it ends the
// part and carries the excess over to the next one.
func (m *Muxer) extendPart(d time.Duration) {
	for m.partDuration += d; m.partDuration > m.continuity.Part; {
		m.cutPart(m.continuity.Part)
	}
}

// closePart completes the LL-HLS part being built, unless it is empty.
func (m *Muxer) closePart() {
	if len(m.pending) > 0 || m.partDuration >= timeResolution {
		m.cutPart(m.partDuration)
	}
}

// cutPart joins the pending fragments into an LL-HLS part with declared duration d. If their real duration differs from
// d, the difference is carried over to the next part.
func (m *Muxer) cutPart(d time.Duration) {
	open := m.open()
	p := partialSegment{number: m.partCount, tag: m.tag, duration: d, key: m.hasPendingKey(), filler: len(m.pending) == 0}
	size := 0
	for _, f := range m.pending {
		size += len(f.Bytes)
	}
	p.bytes = make([]byte, 0, size)
	for _, f := range m.pending {
		p.bytes = append(p.bytes, f.Bytes...)
		f.Release()
	}
	if p.filler {
		p.bytes = emptyFragment(open.init, open.start+open.duration)
	}
	open.extraSize += p.addExtras(m.pending)
	clear(m.pending) // a fragment keeps all later ones alive
	m.pending, m.partDuration = m.pending[:0], m.partDuration-d
	m.partCount++
	open.parts = append(open.parts, p)
	open.duration += d
}

// addExtras adds the further audio and the ID3 tags of the part's fragments, and returns their size.
func (p *partialSegment) addExtras(fragments []*mp4.Fragment) (size int64) {
	if len(fragments) == 0 || fragments[0].Program == nil {
		return 0
	}
	p.audio = make([]mp4.TrackRun, len(fragments[len(fragments)-1].Program.Tracks))
	for i := range p.audio {
		p.audio[i] = mp4.JoinAlternate(fragments, i)
		size += p.audio[i].MemorySize()
	}
	for _, f := range fragments {
		for _, e := range f.Events {
			if e.Codec == media.ID3 {
				p.tags, size = append(p.tags, e), size+int64(len(e.Data)+eventOverhead)
			}
		}
	}
	return size
}

// emptyFragment returns a fragment without samples at the given decode time. It has a traf box for the first track,
// because Media Source Extensions require one.
func emptyFragment(h *mp4.InitSegment, at time.Duration) []byte {
	if len(h.Configs()) == 0 {
		return nil
	}
	return h.SplitTracks()[0].Fragment(0, codec.Ticks(at, h.Configs()[0].ClockRate))[0]
}
