package flow

import (
	"encoding/binary"
	"time"

	"weir/proxy/format/rtp"
)

// A near-VOD viewer that seeks moves between flows with the same tracks. The player must see one stream with continuous
// sequence numbers and timestamps (RFC 2326 appendix B).

// An RTPPosition is where a track continues: its next sequence number, and the earliest timestamp that may follow.
type RTPPosition struct {
	Seq       uint16
	Timestamp uint32
}

// NextPosition returns the position after a packet, assuming a frame interval of 40 ms.
func NextPosition(seq uint16, ts uint32, rate int) RTPPosition {
	return RTPPosition{seq + 1, ts + uint32(rate/25)}
}

// Positions returns, for each track, the position of the packet that the reader would read next. It returns nil if the
// reader is stopped or waiting.
func (r *Reader) Positions() []RTPPosition {
	if r.at.s == nil {
		return nil
	}
	f := r.flow
	f.mu.Lock()
	defer f.mu.Unlock()
	next := make([]RTPPosition, len(f.tracks))
	for i, t := range f.tracks {
		seq, ts := t.num.Last()
		next[i] = NextPosition(seq, ts, t.Rate)
	}
	found, missing := make([]bool, len(next)), len(next)
	look := func(from ringCursor, q *gopCatchUp) {
		at := from.offset()
		f.ring.walk(from, func(ch uint8, pkt []byte) (more bool) {
			omitted := q != nil && q.omits(ch, at)
			at += int64(headerLen + len(pkt))
			if i := ch / 2; ch%2 == 0 && !omitted && !found[i] {
				next[i].Seq, found[i] = rtp.Seq(pkt), true
				missing--
			}
			return missing > 0
		})
	}
	look(r.at, r.catchUp)
	if r.shared != nil {
		look(r.shared.cache.resume, r.shared)
	}
	if r.splice != nil {
		for i, by := range r.splice.offsets {
			next[i].Seq += by.Seq
			next[i].Timestamp += by.Timestamp
		}
	}
	return next
}

// ContinueFrom makes a viewer's sequence numbers continue at next. Timestamps are the flow's own, moved forward by the
// same duration on all tracks if they would otherwise go back.
func (p *StartPoint) ContinueFrom(next []RTPPosition) {
	later := time.Duration(0)
	for i, t := range p.Tracks {
		if t.Known {
			later = max(later, p.flow.tracks[i].Duration(next[i].Timestamp-t.Timestamp))
		}
	}
	p.splice = &rtpOffsets{make([]RTPPosition, len(next))}
	for i := range p.Tracks {
		t, m := &p.Tracks[i], &p.splice.offsets[i]
		*m = RTPPosition{next[i].Seq - t.Seq, uint32(int64(later) * int64(p.flow.tracks[i].Rate) / int64(time.Second))}
		t.Seq += m.Seq
		t.Timestamp += m.Timestamp
		m.shiftReport(t.Report)
	}
}

// An rtpOffsets holds the per-track offsets between the ring's sequence numbers and timestamps and those that one
// viewer receives.
type rtpOffsets struct{ offsets []RTPPosition }

// rewrite applies the offsets to a copy of an RTP or RTCP packet.
func (o *rtpOffsets) rewrite(channel uint8, pkt []byte) {
	by := &o.offsets[channel/2]
	if channel%2 == 1 {
		by.shiftReport(pkt)
		return
	}
	binary.BigEndian.PutUint16(pkt[2:], rtp.Seq(pkt)+by.Seq)
	binary.BigEndian.PutUint32(pkt[4:], rtp.Timestamp(pkt)+by.Timestamp)
}

// shiftReport adds the offset p.Timestamp to the RTP timestamp of a sender report.
func (p *RTPPosition) shiftReport(pkt []byte) {
	if _, _, ts, ok := rtp.ParseSenderReport(pkt); ok {
		binary.BigEndian.PutUint32(pkt[16:], ts+p.Timestamp)
	}
}
