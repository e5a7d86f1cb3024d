package flow

import (
	"encoding/binary"
	"time"

	"weir/proxy/format/rtp"
)

const (
	// maxLagBytes is how far a reader may fall behind before it skips to a newer keyframe.
	maxLagBytes = 1 << 20
	// minSkipBytes is the shortest skip in the ring. A keyframe of over maxLagBytes puts every reader that far behind
	// at once, and must not cost them the packets just before it.
	minSkipBytes = maxLagBytes / 4
)

// A Reader is one viewer's position in a flow. It is not safe for concurrent use, and may be read only after Ready has
// returned true.
//
// The bytes that it returns belong to the ring and must not be modified. They stay valid indefinitely, except after
// ShareFastStart: then they are valid only until the next Start, Stop, Ready or CatchUp. Packet and Borrow have their
// own rules.
type Reader struct {
	flow    *Flow
	lease   *lease
	at      ringCursor
	waiting bool        // for a keyframe; at is zero meanwhile
	after   int64       // ring offset of a keyframe that is too old to use, or -1
	catchUp *gopCatchUp // set while timestamps must be compressed
	shared  *gopCatchUp // set while reading a catchUpPacketCache instead of the ring
	splice  *rtpOffsets // set for a viewer that came from another flow
	scratch *[]byte     // holds a packet whose timestamp Packet has changed
	shown   int         // how many of the flow's tracks it returns; 0 means all
	channel uint8       // of the last packet
	jumped  bool        // nothing has been read since the last skip

	isBorrowing bool  // see Borrow
	leased      int64 // the start of lease meanwhile
}

// NewReader returns a reader that starts at the last keyframe, or at the next one if the GOP cache is empty.
func (f *Flow) NewReader() Reader {
	f.mu.Lock()
	defer f.mu.Unlock()
	return Reader{flow: f, lease: f.admitReader(), waiting: true, after: -1}
}

// admitReader prepares the ring for a new reader, and returns its lease. f.mu must be held.
func (f *Flow) admitReader() *lease {
	l := f.ring.recycler.lend()
	f.restoreGOP()
	return l
}

// NewHistoryReader returns a reader that starts at the oldest media that the flow keeps, a few seconds before the last
// keyframe.
func (f *Flow) NewHistoryReader() Reader {
	r := f.NewReader()
	f.mu.Lock()
	defer f.mu.Unlock()
	if past := f.ring.historyStart.Load(); past != nil {
		r.at, r.waiting = *past, false
	} else if f.ring.audioOnly { // a reader that waits would miss the source's first burst
		r.at, r.waiting = *f.ring.head.Load(), false
	}
	return r
}

// Start positions the reader at a start point.
func (r *Reader) Start(o *StartPoint) {
	r.releaseShared()
	r.shown = o.shown
	r.endLease()
	r.lease = o.lease
	r.flow, r.at, r.waiting, r.after, r.catchUp, r.splice = o.flow, o.at, o.waiting, o.after, o.catchUp, o.splice
}

// Stop releases the reader's position. Stop an idle reader, because a position keeps up to 20 MiB of later packets in
// memory.
func (r *Reader) Stop() {
	r.at, r.waiting = ringCursor{}, false
	r.endLease()
	r.releaseShared()
}

// Ready reports whether the reader has a position. A reader that waits for a keyframe gets its position here.
func (r *Reader) Ready() bool {
	r.maybeResumeRing()
	if r.waiting {
		at, waiting := r.flow.ring.start()
		if waiting || at.offset() <= r.after {
			return false
		}
		r.at, r.waiting = at, false
	}
	return true
}

// CatchUp moves a reader that is far behind to the newest keyframe, which bounds the memory that it holds. The frame
// that it was reading stays incomplete. CatchUp reports whether the viewer sees a new gap; two skips with no read
// between them count as one.
func (r *Reader) CatchUp() (jumps bool) {
	ring := r.flow.ring
	if r.waiting || ring.head.Load().offset()-r.at.offset() <= maxLagBytes {
		return false
	}
	r.leaseFrom(0) // a frame that is still arriving may begin before the reader's slab
	defer r.renewLease()
	to, waiting := ring.start()
	if !waiting {
		skipped := to.offset() - r.at.offset()
		if skipped <= 0 || skipped < minSkipBytes && r.shared == nil {
			return false // in the newest GOP, or almost
		}
	}
	jumps = !r.jumped
	r.at, r.waiting, r.catchUp, r.jumped = to, waiting, nil, true
	r.releaseShared()
	return jumps
}

// More reports whether there are packets to read.
func (r *Reader) More() bool {
	at, n := r.at.normalize()
	return at.i < n
}

// Peek returns up to about limit bytes of the next published packets, each with its RTSP interleaved header (RFC 2326
// §10.12). It does not copy or consume them; Advance consumes them.
func (r *Reader) Peek(limit int) []byte {
	r.at, _ = r.at.normalize() // the ring may be trimmed before Advance
	r.renewLease()
	r.flow.ring.notePeek(r.at.s)
	b, _ := r.at.contiguous(limit)
	if r.isFiltering() { // since NeedsRewrite; the next burst is read with Next
		return nil
	}
	return b
}

// Advance consumes n bytes of what Peek returned. If they end inside a packet, it consumes that whole packet and
// returns its remaining bytes.
func (r *Reader) Advance(n int) (rest []byte) {
	if n == 0 { // the reader may be ahead of the published packets; see StartEdge
		return nil
	}
	r.jumped = false
	c, _ := r.at.normalize()
	off := c.s.start(c.i) + n
	i := c.s.find(off) // packets that end at or before off
	if start := c.s.start(i); start < off {
		rest = c.s.buf[off:c.s.start(i+1)]
		i++
	}
	r.at = ringCursor{c.s, i}
	return rest
}

// Next returns the next packet, or nil if there is none, and its channel: 2×track for RTP, plus 1 for RTCP. If rewrite
// is true, the caller must copy the packet and pass the copy to Restamp.
func (r *Reader) Next() (pkt []byte, channel uint8, rewrite bool) {
	r.renewLease()
	for {
		pkt, ch, after := r.at.packet()
		if pkt == nil {
			return nil, 0, false
		}
		r.maybeEndCatchUp(pkt, ch)
		isHidden := r.shown > 0 && int(ch/2) >= r.shown
		skip := isHidden || r.catchUp != nil && r.catchUp.omits(ch, r.at.offset())
		r.at, r.jumped, r.channel = after, false, ch
		if !skip {
			return pkt, ch, r.splice != nil || r.catchUp != nil && r.catchUp.isVideo(ch)
		}
	}
}

// NeedsRewrite reports whether the next packet must be read with Next instead of being sent straight from the ring.
func (r *Reader) NeedsRewrite() bool {
	if pkt, ch, _ := r.at.packet(); pkt != nil {
		r.maybeEndCatchUp(pkt, ch)
	}
	return r.catchUp != nil || r.splice != nil || r.isFiltering()
}

// maybeEndCatchUp stops compressing the reader's timestamps once the next packet is presented after the cached GOP.
func (r *Reader) maybeEndCatchUp(next []byte, channel uint8) {
	if r.catchUp != nil && r.catchUp.endsAt(r.at.offset(), channel, next) {
		r.catchUp = nil
	}
}

// Restamp rewrites a copy of the packet that Next returned last. It applies the fast-start timestamp and the offsets
// set by ContinueFrom.
func (r *Reader) Restamp(pkt []byte) {
	if r.catchUp != nil && r.catchUp.isVideo(r.channel) {
		r.catchUp.rewrite(pkt)
	}
	if r.splice != nil {
		r.splice.rewrite(r.channel, pkt)
	}
}

// Packet returns the next RTP packet and its track index, or nil if there is none yet. It skips RTCP. The packet's
// timestamp is normalized: the source's jumps, outliers and drift are removed. The packet is valid until the next call.
func (r *Reader) Packet() (pkt []byte, track int) {
	for r.Ready() {
		pkt, ch, _ := r.Next()
		if pkt == nil {
			break
		}
		if ch%2 == 0 {
			return r.shifted(pkt, r.at.s.index[r.at.i-1].shift), int(ch / 2)
		}
	}
	return nil, 0
}

// shifted returns pkt with shift added to its timestamp.
func (r *Reader) shifted(pkt []byte, shift uint32) []byte {
	if shift == 0 {
		return pkt
	}
	if r.scratch == nil {
		r.scratch = new([]byte)
	}
	*r.scratch = append((*r.scratch)[:0], pkt...)
	binary.BigEndian.PutUint32((*r.scratch)[4:], rtp.Timestamp(pkt)+shift)
	return *r.scratch
}

// Align converts a normalized timestamp of track from to that of track to for the same instant.
func (r *Reader) Align(ts uint32, from, to int) uint32 {
	r.flow.mu.Lock()
	defer r.flow.mu.Unlock()
	t := r.flow.tracks[to]
	return t.Timestamp(r.flow.tracks[from].date(ts)) + t.shift
}

// Date returns the media time of a track's normalized timestamp, which approximates the capture time.
func (r *Reader) Date(ts uint32, track int) time.Time {
	r.flow.mu.Lock()
	defer r.flow.mu.Unlock()
	return r.flow.tracks[track].date(ts)
}

// Title returns the now-playing title, or "" if the source has sent none.
func (r *Reader) Title() string { return r.flow.Title() }
