package rtp

import "bytes"

// maxFramePrefix is the number of packets that a FramePrefixBuffer holds at most.
const maxFramePrefix = 16

// A FramePrefixBuffer holds the packets with parameter sets, SEI and delimiters until the slices that follow show
// whether the frame is a keyframe. The zero value is ready to use. It is not safe for concurrent use.
type FramePrefixBuffer struct{ held [][]byte }

// Hold stores a copy of pkt if it holds only parameter sets, SEI or delimiters. Any other packet empties the buffer.
func (p *FramePrefixBuffer) Hold(c Codec, pkt []byte) {
	switch {
	case !c.IsFramePrefix(Payload(pkt)):
		p.held = nil
	case len(p.held) < maxFramePrefix:
		p.held = append(p.held, bytes.Clone(pkt))
	}
}

// Release returns the held packets, oldest first, and empties the buffer.
func (p *FramePrefixBuffer) Release() [][]byte {
	held := p.held
	p.held = nil
	return held
}

// An AccessUnitTracker finds the boundaries of access units in the RTP packets of a video track. The zero value is
// ready to use. It is not safe for concurrent use.
type AccessUnitTracker struct {
	Begins bool // the last observed packet starts an access unit
	Sets   bool // the access unit has parameter sets, or the caller has inserted them

	known      bool
	prefixOnly bool // no slice of this access unit has arrived yet
	ts         uint32
}

// Observe processes the track's next RTP packet. A new timestamp starts an access unit, unless the current one holds
// only parameter sets, SEI and delimiters so far. Some sources give those their own timestamp.
func (u *AccessUnitTracker) Observe(c Codec, pkt []byte) {
	ts, payload := Timestamp(pkt), Payload(pkt)
	u.Begins = !u.known || ts != u.ts && !u.prefixOnly
	if u.Begins {
		u.known, u.prefixOnly, u.Sets = true, true, false
	}
	u.ts = ts
	u.prefixOnly = u.prefixOnly && c.IsFramePrefix(payload)
	u.Sets = u.Sets || c.HasParameterSets(payload)
}
