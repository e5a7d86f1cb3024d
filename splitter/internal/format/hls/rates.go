package hls

import (
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media/codec"
)

// rates are what all manifests of a stream declare, also those of its recording. A track's bit rate is the larger of
// what its source declares, and its peak so far with some headroom.
type rates struct {
	muxed      [2]int64         // bits per second, by track of the init segment
	further    map[string]int64 // by key in the program; shared between copies, and so never modified
	frameRate  float64          // the most video samples per second
	initNumber int              // of the segments with that frame rate
}

// measure raises the bit rates to those of a complete segment.
func (r *rates) measure(g *segment) {
	sizes := [2]int64{g.size}
	if len(g.init.Configs()) > 1 {
		sizes[1] = sizeOf(g.init.SplitTracks(g.media()...)[1])
		sizes[0] -= sizes[1]
	}
	for i, size := range sizes {
		r.muxed[i] = raise(r.muxed[i], size, g.duration)
	}
	for i, c := range g.init.Configs() {
		r.muxed[i] = max(r.muxed[i], int64(c.BitRate))
	}
	audio, _ := g.offered()
	further := map[string]int64{}
	for _, t := range audio {
		if t.IsMuxed {
			continue
		}
		var size int64
		for i := range g.parts {
			size += sizeOf(g.audioOf(&g.parts[i], g.program.Track(t.Key)))
		}
		further[t.Key] = max(raise(r.further[t.Key], size, g.duration), int64(t.BitRate))
	}
	r.further = further
}

// isTypical reports whether the open segment counts for the rates. One with a compressed GOP does not, unless the last
// one had that too: a camera may stamp its frames in bursts.
func (m *Muxer) isTypical() bool {
	n := len(m.segments)
	return !m.open().hasCatchUp || n < 2 || m.segments[n-2].hasCatchUp
}

// sizeOf returns the bytes that samples take in a fragment.
func sizeOf(run mp4.TrackRun) int64 {
	const trunEntrySize = 8
	samples, size := run.Size()
	return int64(size + samples*trunEntrySize)
}

// raise returns a bit rate that also covers a segment. The headroom keeps changes rare, since each starts a file of a
// recording. It is larger after only one segment.
func raise(known, size int64, d time.Duration) int64 {
	rate := int64(float64(8*size) / max(d, time.Second).Seconds()) // a short segment is mostly its keyframe
	switch {
	case known == 0:
		return rate * 5 / 4
	case rate > known:
		return rate * 11 / 10
	}
	return known
}

// countFrames raises the frame rate to that of a complete segment. It ignores a segment shorter than a second, and an
// excess of one frame, which is timestamp jitter. A new init segment starts over.
func (r *rates) countFrames(g *segment, frames int) {
	if !g.init.HasVideo() || g.isGap || g.duration < time.Second {
		return
	}
	if g.initNumber != r.initNumber || float64(frames-1) > r.frameRate*g.duration.Seconds() {
		r.frameRate, r.initNumber = frameRate(g.duration/time.Duration(max(frames, 1))), g.initNumber
	}
}

// frameRate returns the frames per second for an average frame duration.
func frameRate(average time.Duration) float64 { return codec.RoundFrameRate(1 / average.Seconds()) }

// restoreRates measures the segments of another process, given the peak of their muxed tracks and their frame rate.
func (m *Muxer) restoreRates(peak int64, frameRate float64) {
	m.rates.frameRate, m.rates.initNumber = frameRate, m.open().initNumber
	for i := range len(m.segments) - 1 {
		if known := m.segments[i].rates; known.total() > 0 { // it is from the last copy
			m.rates.muxed, m.rates.further = known.muxed, known.further
			continue
		}
		m.rates.measure(&m.segments[i])
		m.rates.muxed[0] = max(peak-m.rates.muxed[1], peak/10)
		m.segments[i].rates = m.rates
	}
}

// total returns the bit rate of the muxed tracks together.
func (r *rates) total() int64 { return r.muxed[0] + r.muxed[1] }
