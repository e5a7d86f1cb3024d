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
func (p *TimestampTracker) Observe(ts uint32) {
	if ts != p.last || !p.known {
		p.observe(ts)
	}
}

func (p *TimestampTracker) observe(ts uint32) {
	step := int32(ts - p.last)
	if step < 0 {
		step = -step
	}
	p.last = ts
	if !p.known || step > maxStep || step < 0 {
		p.known, p.high = true, ts
		return
	}
	p.steps[p.n%uint8(len(p.steps))] = uint32(step)
	p.n++
	if int32(ts-p.high) > 0 {
		p.high = ts
	}
}

// Highest returns the highest timestamp. ok is false before the first call of Observe.
func (p *TimestampTracker) Highest() (ts uint32, ok bool) { return p.high, p.known }

// Step returns the smallest recent timestamp difference, which is the frame duration even with B-frames. It is at least
// 1.
func (p *TimestampTracker) Step() uint32 {
	least := uint32(0)
	for _, s := range p.steps {
		if s > 0 && (least == 0 || s < least) {
			least = s
		}
	}
	return max(least, 1)
}
