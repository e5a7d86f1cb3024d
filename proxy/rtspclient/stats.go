package rtspclient

import (
	"sync/atomic"

	"weir/proxy/rtp"
)

// arrivals are what has come of a track, and what was missing.
type receiveStats struct {
	bytes, packets, lost, reordered atomic.Uint64
	highest                         atomic.Uint32 // sequence number, above it the count of cycles (RFC 3550 §6.4.1)
	ssrc                            atomic.Uint32 // of the latest packet
	bye                             atomic.Bool

	// For the goroutine that reads RTP. window holds the numbers up to highest,
	// bit 0 the highest; a cleared bit is one that has been counted as lost.
	plays     uint32 // count of PLAYs when this numbering began
	started   bool
	window    uint64
	resyncSeq int32 // the number that would make a new numbering out of a stray one; -1 for none
}

// count counts a valid packet. plays is the count of PLAYs: another one may move the
// position, and with it the numbers.
func (a *receiveStats) observe(pkt []byte, plays uint32) {
	a.bytes.Add(uint64(len(pkt)))
	a.packets.Add(1)
	if ssrc := rtp.SSRC(pkt); a.ssrc.Load() != ssrc {
		a.ssrc.Store(ssrc)
		a.bye.Store(false) // the one that has said goodbye has a successor
	}
	seq := rtp.Seq(pkt)
	if !a.started || a.plays != plays {
		a.started, a.plays = true, plays
		a.restart(seq)
		return
	}
	switch d := int16(seq - uint16(a.highest.Load())); {
	case d > 0:
		a.advance(uint64(d))
	case d > -64:
		a.observeLate(uint(-d))
	default:
		a.observeStray(seq)
	}
}

// restart begins a numbering. Nothing before seq is missed.
func (a *receiveStats) restart(seq uint16) {
	a.highest.Store(a.highest.Load()&^0xffff | uint32(seq))
	a.window = ^uint64(0)
	a.resyncSeq = -1
}

func (a *receiveStats) advance(d uint64) {
	a.highest.Add(uint32(d))
	a.window = a.window<<d | 1
	a.resyncSeq = -1
	if d > 1 {
		a.lost.Add(d - 1)
	}
}

// late takes a packet that is behind the highest: a number that was counted as
// lost, or a duplicate, which counts as neither.
func (a *receiveStats) observeLate(behind uint) {
	bit := uint64(1) << behind
	if a.window&bit != 0 {
		return
	}
	a.window |= bit
	a.reordered.Add(1)
	a.lost.Add(^uint64(0)) // one less
}

// stray takes a packet from far behind. Two of them in sequence are a source
// that numbers anew (RFC 3550 §A.1).
func (a *receiveStats) observeStray(seq uint16) {
	if int32(seq) == a.resyncSeq {
		a.restart(seq)
		return
	}
	a.reordered.Add(1)
	a.resyncSeq = int32(seq + 1)
}
