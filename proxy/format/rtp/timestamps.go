package rtp

// maxStep is the largest difference between RTP timestamps that counts as normal progress, in ticks: 11 s of video. A
// larger one is a discontinuity.
const maxStep = 1 << 20

// A TimestampTracker tracks the highest RTP timestamp of a track and its usual increment, so that a new source can
// continue after it. Video arrives in decoding order, so the last timestamp need not be the highest (RFC 6184 §5.1). An
// audio packet may hold several frames (RFC 3640 §3.2.1), so the increment is measured per packet. The zero value is
// ready to use. It is not safe for concurrent use.
type TimestampTracker struct {
	last, high uint32
	steps      [4]uint32 // recent differences between consecutive timestamps
	n          uint8     // next index in steps, modulo its length
	known      bool
}

// Observe records the timestamp of a packet.
func (t *TimestampTracker) Observe(ts uint32) {
	if ts != t.last || !t.known {
		t.observe(ts)
	}
}

func (t *TimestampTracker) observe(ts uint32) {
	step := int32(ts - t.last)
	if step < 0 {
		step = -step
	}
	t.last = ts
	if !t.known || step > maxStep || step < 0 {
		t.known, t.high = true, ts
		return
	}
	t.steps[t.n%uint8(len(t.steps))] = uint32(step)
	t.n++
	if int32(ts-t.high) > 0 {
		t.high = ts
	}
}

// Highest returns the highest timestamp. ok is false before the first call of Observe.
func (t *TimestampTracker) Highest() (ts uint32, ok bool) { return t.high, t.known }

// Step returns the smallest recent timestamp difference, which is the frame duration even with B-frames. It is at least
// 1.
func (t *TimestampTracker) Step() uint32 {
	least := uint32(0)
	for _, s := range t.steps {
		if s > 0 && (least == 0 || s < least) {
			least = s
		}
	}
	return max(least, 1)
}
