package rtp

import "bytes"

// maxPrelude bounds what stands before one picture, in packets.
const maxFramePrefix = 16

// A Prelude keeps the packets that stand before a picture until that one comes, and says whether
// a decoder can begin there. The zero value is ready. It is for one goroutine.
type FramePrefixBuffer struct{ held [][]byte }

// Hold takes a packet that is not to pass yet. One that is part of a picture ends what came before it.
func (p *FramePrefixBuffer) Hold(c Codec, pkt []byte) {
	switch {
	case !c.IsFramePrefix(Payload(pkt)):
		p.held = nil
	case len(p.held) < maxFramePrefix:
		p.held = append(p.held, bytes.Clone(pkt))
	}
}

// Release returns what has been kept, oldest first, and forgets it.
func (p *FramePrefixBuffer) Release() [][]byte {
	held := p.held
	p.held = nil
	return held
}

// A Unit follows the access units of a track of pictures: runs of packets that are one picture, and
// what stands before it. The zero value is ready. It is for one goroutine.
type AccessUnitTracker struct {
	Begins bool // the packet followed last is the first of one
	Sets   bool // the unit has parameter sets, or has been given some

	known      bool
	prefixOnly bool // nothing of the picture itself has come
	ts         uint32
}

// Follow takes the next packet. Some sources give what stands before a picture a time of its own.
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
