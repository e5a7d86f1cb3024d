package rtp

import "encoding/binary"

// A Rewriter gives all packets of a track one SSRC, and keeps sequence numbers and timestamps continuous when the
// source changes. Its offsets are constant for each source, so upstream loss remains visible as gaps. Set SSRC and call
// Begin before use. It is not safe for concurrent use.
type Rewriter struct {
	SSRC uint32

	seqOff  uint16
	tsOff   uint32
	lastSeq uint16 // highest outgoing value so far
	lastTS  uint32
	started bool
}

// Begin starts a new source whose first packet has sequence number inSeq and timestamp inTS. That packet is sent with
// timestamp ts and the next sequence number. The first source keeps its own sequence numbers.
func (n *Rewriter) Begin(inSeq uint16, inTS, ts uint32) {
	n.tsOff = ts - inTS
	if n.started {
		n.seqOff = n.lastSeq + 1 - inSeq
		return
	}
	n.started = true
	n.seqOff = 0
	n.lastSeq, n.lastTS = inSeq-1, ts
}

// Insert reserves outgoing sequence numbers for packets that the caller inserts before the source's next packet. If
// that packet has sequence number s, the caller numbers them s-packets to s-1 and passes them to Apply.
func (n *Rewriter) Insert(packets uint16) { n.seqOff += packets }

// SetLastTimestamp overrides the highest outgoing timestamp. Call it after a gap so long that timestamps may have
// wrapped around.
func (n *Rewriter) SetLastTimestamp(ts uint32) { n.lastTS = ts }

// Started reports whether Begin has been called.
func (n *Rewriter) Started() bool { return n.started }

// Last returns the highest outgoing sequence number and timestamp.
func (n *Rewriter) Last() (seq uint16, ts uint32) { return n.lastSeq, n.lastTS }

// MapTimestamp returns the outgoing timestamp for an incoming one.
func (n *Rewriter) MapTimestamp(inTS uint32) uint32 { return inTS + n.tsOff }

// Apply rewrites the header of a valid RTP packet in place.
func (n *Rewriter) Apply(pkt []byte) {
	seq, ts := Seq(pkt)+n.seqOff, Timestamp(pkt)+n.tsOff
	binary.BigEndian.PutUint16(pkt[2:], seq)
	binary.BigEndian.PutUint32(pkt[4:], ts)
	binary.BigEndian.PutUint32(pkt[8:], n.SSRC)
	if int16(seq-n.lastSeq) > 0 {
		n.lastSeq = seq
	}
	if int32(ts-n.lastTS) > 0 {
		n.lastTS = ts
	}
}
