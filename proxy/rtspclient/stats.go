package rtspclient

import (
	"sync/atomic"

	"weir/proxy/rtp"
)

// receiveStats counts the received, lost and reordered packets of a track.
type receiveStats struct {
	bytes, packets, lost, reordered atomic.Uint64
	highest                         atomic.Uint32 // extended highest sequence number (RFC 3550 §6.4.1)
	ssrc                            atomic.Uint32 // of the latest packet
	bye                             atomic.Bool

	// The remaining fields belong to the goroutine that reads RTP. window is a bitmap of the sequence numbers up to
	// highest, which is bit 0. A cleared bit has been counted as lost.
	plays     uint32 // playState.plays when this sequence began
	started   bool
	window    uint64
	resyncSeq int32 // the sequence number that would confirm a restart; -1 if none
}

// observe counts a valid RTP packet. plays is the client's PLAY counter. When it changes, loss tracking restarts at
// this packet, because a PLAY may seek.
func (a *receiveStats) observe(pkt []byte, plays uint32) {
	a.bytes.Add(uint64(len(pkt)))
	a.packets.Add(1)
	if ssrc := rtp.SSRC(pkt); a.ssrc.Load() != ssrc {
		a.ssrc.Store(ssrc)
		a.bye.Store(false) // a BYE applied to the previous SSRC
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

// restart starts a new sequence at seq without counting loss.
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

// observeLate handles a packet whose sequence number is slightly below the highest one received. If the packet was
// counted as lost, it now counts as reordered. Otherwise it is a duplicate and is ignored.
func (a *receiveStats) observeLate(behind uint) {
	bit := uint64(1) << behind
	if a.window&bit != 0 {
		return
	}
	a.window |= bit
	a.reordered.Add(1)
	a.lost.Add(^uint64(0)) // decrement
}

// observeStray handles a packet whose sequence number is far below the highest one received. Two such packets with
// consecutive numbers mean that the source has restarted (RFC 3550 §A.1).
func (a *receiveStats) observeStray(seq uint16) {
	if int32(seq) == a.resyncSeq {
		a.restart(seq)
		return
	}
	a.reordered.Add(1)
	a.resyncSeq = int32(seq + 1)
}
