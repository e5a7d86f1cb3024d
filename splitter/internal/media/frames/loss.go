package frames

import "weir/proxy/format/rtp"

// maxMisorder is how many sequence numbers a late packet may be behind (RFC 3550 §A.1).
const maxMisorder = 100

// A sequenceTracker finds gaps in the sequence numbers of a track.
type sequenceTracker struct {
	started bool
	seq     uint16
	ts      uint32
	size    int
}

// observe processes the next packet. A stale one is a duplicate or comes too late, and must be ignored. The first
// packet counts as following a loss.
func (t *sequenceTracker) observe(pkt []byte) (afterLoss, isStale bool) {
	seq, ts := rtp.Seq(pkt), rtp.Timestamp(pkt)
	step := int16(seq - t.seq)
	if t.started && (step == 0 && ts == t.ts && len(pkt) == t.size ||
		step < 0 && step > -maxMisorder && int32(ts-t.ts) <= 0) {
		return false, true
	}
	afterLoss = !t.started || step != 1 && step != 0
	*t = sequenceTracker{true, seq, ts, len(pkt)}
	return afterLoss, false
}

// A frameLossDetector uses timestamps to decide whether a gap in sequence numbers may hide a whole lost frame. Not
// every gap does: some cameras number metadata packets together with the video, and the flow drops those packets.
type frameLossDetector struct {
	ts        uint32
	steps     [2]int64 // the last two, in ticks
	frames    int
	reordered bool // there are B-frames, so the steps tell nothing
}

// observe records the RTP timestamp of a new frame. It reports whether the step from the previous frame is too small
// for a frame to have been lost between them.
func (d *frameLossDetector) observe(ts uint32) (isNext bool) {
	step := int64(int32(ts - d.ts))
	if d.frames++; d.frames == 2 {
		d.steps = [2]int64{step, step}
	}
	d.reordered = d.reordered || d.frames > 1 && step < 0
	isNext = d.frames > 2 && !d.reordered && 2*step < 3*min(d.steps[0], d.steps[1])
	d.ts, d.steps = ts, [2]int64{d.steps[1], step}
	return isNext
}

// A markerBitTracker learns whether a source's marker bit ends its frames, as it should. Some sources never set it, and
// some set it after every slice.
type markerBitTracker struct {
	isReliable bool
	wasEarly   bool // a slice has followed the marker bit
	lastSlices int  // of the last frame
	markedAt   int  // slices of the current frame up to its first marker bit; 0 before that
	lastMarker bool // of the last packet
}

// observe records a packet's marker bit. slices is the number of complete slices in the frame, including that packet.
func (m *markerBitTracker) observe(pkt []byte, slices int) {
	if m.lastMarker = rtp.Marker(pkt); m.lastMarker && m.markedAt == 0 {
		m.markedAt = slices
	}
}

// endFrame reports whether the frame may lack its last slices. beforeLoss means that a gap in sequence numbers follows
// the frame. A source that disconnects can also truncate a frame, and leaves no such gap.
func (m *markerBitTracker) endFrame(f *partialFrame, beforeLoss bool) (isCut bool) {
	if f.slices == 0 {
		return beforeLoss
	}
	isMarked := m.markedAt == f.slices
	isCut = beforeLoss && !(isMarked && m.isReliable) || !isMarked && m.isReliable && f.slices < m.lastSlices
	m.wasEarly = m.wasEarly || m.markedAt > 0 && !isMarked
	if !isCut && !f.damaged {
		m.isReliable = isMarked
	}
	m.isReliable = m.isReliable && !m.wasEarly
	m.lastSlices, m.markedAt = f.slices, 0
	return isCut
}
