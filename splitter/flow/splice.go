package flow

import (
	"encoding/binary"
	"time"

	"weir/proxy/rtp"
)

// A viewer of a film goes from one flow to another: its channels have the same tracks. To the player it is one stream, whose
// numbers go on (RFC 2326 appendix B).

// A Number is what comes next of a track: that sequence number, and no time stamp before that one (After).
type RTPPosition struct {
	Seq       uint16
	Timestamp uint32
}

// After is what comes after a packet: pictures are 40 ms apart, more or less.
func NextPosition(seq uint16, ts uint32, rate int) RTPPosition {
	return RTPPosition{seq + 1, ts + uint32(rate/25)}
}

// Numbers are those of what the reader would read next, by track; nil if it has no place.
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
	look := func(from cursor, q *fastStart) {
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
	look(r.at, r.fastStart)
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

// GoOn has a viewer begin with the numbers that come next for them. Time stamps are those of the flow, or later by the same time
// on all tracks.
func (o *StartPoint) ContinueFrom(next []RTPPosition) {
	later := time.Duration(0)
	for i, t := range o.Tracks {
		if t.Known {
			later = max(later, o.flow.tracks[i].Duration(next[i].Timestamp-t.Timestamp))
		}
	}
	o.splice = &splice{make([]RTPPosition, len(next))}
	for i := range o.Tracks {
		t, m := &o.Tracks[i], &o.splice.offsets[i]
		*m = RTPPosition{next[i].Seq - t.Seq, uint32(int64(later) * int64(o.flow.tracks[i].Rate) / int64(time.Second))}
		t.Seq += m.Seq
		t.Timestamp += m.Timestamp
		m.shiftReport(t.Report)
	}
}

// A move is by how much the numbers that a viewer gets differ from those in the ring, by track.
type splice struct{ offsets []RTPPosition }

// patch gives the copy of a packet of a channel the viewer's numbers.
func (m *splice) rewrite(channel uint8, pkt []byte) {
	by := &m.offsets[channel/2]
	if channel%2 == 1 {
		by.shiftReport(pkt)
		return
	}
	binary.BigEndian.PutUint16(pkt[2:], rtp.Seq(pkt)+by.Seq)
	binary.BigEndian.PutUint32(pkt[4:], rtp.Timestamp(pkt)+by.Timestamp)
}

// report changes the time stamp of a sender report.
func (n *RTPPosition) shiftReport(pkt []byte) {
	if _, _, ts, ok := rtp.ParseSenderReport(pkt); ok {
		binary.BigEndian.PutUint32(pkt[16:], ts+n.Timestamp)
	}
}
