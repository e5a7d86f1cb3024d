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
func (r *Rewriter) Begin(inSeq uint16, inTS, ts uint32) {
	r.tsOff = ts - inTS
	if r.started {
		r.seqOff = r.lastSeq + 1 - inSeq
		return
	}
	r.started = true
	r.seqOff = 0
	r.lastSeq, r.lastTS = inSeq-1, ts
}

// Insert reserves outgoing sequence numbers for packets that the caller inserts before the source's next packet. If
// that packet has sequence number s, the caller numbers them s-packets to s-1 and passes them to Apply.
func (r *Rewriter) Insert(packets uint16) { r.seqOff += packets }

// SetLastTimestamp overrides the highest outgoing timestamp. Call it after a gap so long that timestamps may have
// wrapped around.
func (r *Rewriter) SetLastTimestamp(ts uint32) { r.lastTS = ts }

// Started reports whether Begin has been called.
func (r *Rewriter) Started() bool { return r.started }

// Last returns the highest outgoing sequence number and timestamp.
func (r *Rewriter) Last() (seq uint16, ts uint32) { return r.lastSeq, r.lastTS }

// MapTimestamp returns the outgoing timestamp for an incoming one.
func (r *Rewriter) MapTimestamp(inTS uint32) uint32 { return inTS + r.tsOff }

// Apply rewrites the header of a valid RTP packet in place.
func (r *Rewriter) Apply(pkt []byte) {
	seq, ts := Seq(pkt)+r.seqOff, Timestamp(pkt)+r.tsOff
	binary.BigEndian.PutUint16(pkt[2:], seq)
	binary.BigEndian.PutUint32(pkt[4:], ts)
	binary.BigEndian.PutUint32(pkt[8:], r.SSRC)
	if int16(seq-r.lastSeq) > 0 {
		r.lastSeq = seq
	}
	if int32(ts-r.lastTS) > 0 {
		r.lastTS = ts
	}
}
