package rtspclient

import (
	"sync/atomic"

	"weir/proxy/format/rtp"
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
func (s *receiveStats) observe(pkt []byte, plays uint32) {
	s.bytes.Add(uint64(len(pkt)))
	s.packets.Add(1)
	if ssrc := rtp.SSRC(pkt); s.ssrc.Load() != ssrc {
		s.ssrc.Store(ssrc)
		s.bye.Store(false) // a BYE applied to the previous SSRC
	}
	seq := rtp.Seq(pkt)
	if !s.started || s.plays != plays {
		s.started, s.plays = true, plays
		s.restart(seq)
		return
	}
	switch d := int16(seq - uint16(s.highest.Load())); {
	case d > 0:
		s.advance(uint64(d))
	case d > -64:
		s.observeLate(uint(-d))
	default:
		s.observeStray(seq)
	}
}

// restart starts a new sequence at seq without counting loss.
func (s *receiveStats) restart(seq uint16) {
	s.highest.Store(s.highest.Load()&^0xffff | uint32(seq))
	s.window = ^uint64(0)
	s.resyncSeq = -1
}

func (s *receiveStats) advance(d uint64) {
	s.highest.Add(uint32(d))
	s.window = s.window<<d | 1
	s.resyncSeq = -1
	if d > 1 {
		s.lost.Add(d - 1)
	}
}

// observeLate handles a packet whose sequence number is slightly below the highest one received. If the packet was
// counted as lost, it now counts as reordered. Otherwise it is a duplicate and is ignored.
func (s *receiveStats) observeLate(behind uint) {
	bit := uint64(1) << behind
	if s.window&bit != 0 {
		return
	}
	s.window |= bit
	s.reordered.Add(1)
	s.lost.Add(^uint64(0)) // decrement
}

// observeStray handles a packet whose sequence number is far below the highest one received. Two such packets with
// consecutive numbers mean that the source has restarted (RFC 3550 §A.1).
func (s *receiveStats) observeStray(seq uint16) {
	if int32(seq) == s.resyncSeq {
		s.restart(seq)
		return
	}
	s.reordered.Add(1)
	s.resyncSeq = int32(seq + 1)
}
