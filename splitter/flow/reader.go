package flow

import "time"

// maxBehind is how many bytes a reader may be behind before it jumps to a newer key frame.
const maxLagBytes = 1 << 20

// A Reader is a viewer's place in a flow: where it goes on, or what it waits for. One goroutine at a
// time uses it. What it returns lies in the ring: it must not be changed, and is kept alive by whoever keeps it. Only after Copied it
// is good until the next Start, Stop, Ready or CatchUp, and no longer.
// Only one that is Ready can be read.
type Reader struct {
	flow      *Flow
	at        cursor
	waiting   bool       // for a key frame; at is nowhere meanwhile
	after     int64      // bytes of the ring before a key frame that will not do; -1: any will
	fastStart *fastStart // the viewer is in it; nil: no more
	shared    *fastStart // the reader is in its copies; nil: in the ring
	splice    *splice    // of a viewer who comes from another flow; nil: none
	channel   uint8      // of the last packet
	jumped    bool       // nothing was read since the last jump
}

// Read is a reader that begins at the last key frame, or with the next one if none is at hand.
func (f *Flow) NewReader() Reader { return Reader{flow: f, waiting: true, after: -1} }

// ReadPast is a reader that begins with more of the past, as far as that is kept.
func (f *Flow) NewHistoryReader() Reader {
	r := f.NewReader()
	if past := f.ring.historyStart.Load(); past != nil {
		r.at, r.waiting = *past, false
	}
	return r
}

// Start puts the reader where its viewer begins to play.
func (r *Reader) Start(o *StartPoint) {
	r.releaseShared()
	r.flow, r.at, r.waiting, r.after, r.fastStart, r.splice = o.flow, o.at, o.waiting, o.after, o.fastStart, o.splice
}

// Stop leaves the ring. A place that is kept keeps all that follows alive.
func (r *Reader) Stop() {
	r.at, r.waiting = cursor{}, false
	r.releaseShared()
}

// Ready reports whether the reader has a place in the ring. One who waits for a
// key frame gets it here.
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

// CatchUp moves a reader who is far behind to the newest key frame, at a packet
// boundary, so that little is kept alive for it. The picture it was in stays cut. It reports whether
// the viewer sees a jump: two with nothing read between them are one.
func (r *Reader) CatchUp() (jumps bool) {
	ring := r.flow.ring
	if r.waiting || ring.head.Load().offset()-r.at.offset() <= maxLagBytes {
		return false
	}
	to, waiting := ring.start()
	if !waiting && to.offset() <= r.at.offset() {
		return false // it is in the newest group
	}
	jumps = !r.jumped
	r.at, r.waiting, r.fastStart, r.jumped = to, waiting, nil, true
	r.releaseShared()
	return jumps
}

// More reports whether there is something to read.
func (r *Reader) More() bool {
	at, n := r.at.normalize()
	return at.i < n
}

// Piece is the published bytes behind the reader as they stand in the ring, about limit at most: packets
// with the interleaved header of RTSP before each (RFC 2326 §10.12). Advance goes past them.
func (r *Reader) Peek(limit int) []byte {
	b, _ := r.at.contiguous(limit)
	return b
}

// Advance moves on by n bytes of the ring, and returns the rest of a packet in
// which they end.
func (r *Reader) Advance(n int) (rest []byte) {
	r.jumped = r.jumped && n == 0
	c, _ := r.at.normalize()
	off := c.s.start(c.i) + n
	i := c.s.find(off) // packets that end at or before off
	if start := c.s.start(i); start < off {
		rest = c.s.buf[off:c.s.ends[i]]
		i++
	}
	r.at = cursor{c.s, i}
	return rest
}

// Next returns the next packet, its channel (twice the track's number, and 1 more for RTCP), and whether it
// is squeezed: Restamp gives a copy of it other numbers then. Without a packet it returns nil.
func (r *Reader) Next() (pkt []byte, channel uint8, rewrite bool) {
	for {
		pkt, ch, after := r.at.packet()
		if pkt == nil {
			return nil, 0, false
		}
		r.maybeEndFastStart(pkt, ch)
		skip := r.fastStart != nil && r.fastStart.omits(ch, r.at.offset())
		r.at, r.jumped, r.channel = after, false, ch
		if !skip {
			return pkt, ch, r.splice != nil || r.fastStart != nil && r.fastStart.isVideo(ch)
		}
	}
}

// Squeezed reports whether the next packet is not to go out as it stands in the ring.
func (r *Reader) NeedsRewrite() bool {
	if pkt, ch, _ := r.at.packet(); pkt != nil {
		r.maybeEndFastStart(pkt, ch)
	}
	return r.fastStart != nil || r.splice != nil
}

// maybeUnsqueeze ends the squeeze if it is over with the packet that comes next.
func (r *Reader) maybeEndFastStart(next []byte, channel uint8) {
	if r.fastStart != nil && r.fastStart.endsAt(r.at.offset(), channel, next) {
		r.fastStart = nil
	}
}

// Restamp gives a copy of the packet that was squeezed last its time stamp, and the numbers that go on from another flow.
func (r *Reader) Restamp(pkt []byte) {
	if r.fastStart != nil && r.fastStart.isVideo(r.channel) {
		r.fastStart.rewrite(pkt)
	}
	if r.splice != nil {
		r.splice.rewrite(r.channel, pkt)
	}
}

// Packet returns the next packet of RTP and the number of its track; nil: there is none yet. Reports are left out.
func (r *Reader) Packet() (pkt []byte, track int) {
	for r.Ready() {
		pkt, ch, _ := r.Next()
		if pkt == nil || ch%2 == 0 {
			return pkt, int(ch / 2)
		}
	}
	return nil, 0
}

// Align returns the time stamp that one track has when that of another one is played.
func (r *Reader) Align(ts uint32, from, to int) uint32 {
	r.flow.mu.Lock()
	defer r.flow.mu.Unlock()
	return r.flow.tracks[to].Timestamp(r.flow.tracks[from].Time(ts))
}

// Date returns when what has a time stamp of a track was taken, by the clock of the flow.
func (r *Reader) Date(ts uint32, track int) time.Time {
	r.flow.mu.Lock()
	defer r.flow.mu.Unlock()
	return r.flow.tracks[track].Time(ts)
}

// Title is what is on the air; "" if nobody has said.
func (r *Reader) Title() string { return r.flow.Title() }
