package flow

import (
	"sync/atomic"
)

// Sizes of slabs, in bytes, and how many packets one holds at most. The first
// slab of a ring is small, so that a radio costs little; each next one doubles.
const (
	minSlab  = 32 << 10
	maxSlab  = 256 << 10
	slabPkts = 4096
)

// headerLen is the interleaved header before each packet: '$', channel, length
// (RFC 2326 §10.12).
const headerLen = 4

// A slab is a run of packets, each stored once with its interleaved header in
// front. It lives as long as a cursor or the ring points at it: the garbage
// collector is the bound.
type slab struct {
	buf   []byte   // of fixed length: readers look at it while the writer goes on
	ends  []uint32 // end of packet i in buf
	chans []uint8  // channel of packet i: 2·track, +1 for RTCP
	base  int64    // bytes of the ring before this slab
	first int64    // packets of the ring before this slab

	n           int                  // packets written; the writer's
	used        int                  // bytes written; the writer's
	pendingNext *slab                // the next slab; the writer's
	ready       atomic.Int32         // packets published
	next        atomic.Pointer[slab] // set after the last packet was published
}

// fits reports whether there is room for a packet of size bytes.
func (s *slab) fits(size int) bool { return s.n < len(s.ends) && len(s.buf)-s.used >= headerLen+size }

// append is ring.append where it fits.
func (s *slab) append(channel uint8, size int) []byte {
	p := s.buf[s.used : s.used+headerLen+size]
	s.used += len(p)
	p[0], p[1], p[2], p[3] = '$', channel, byte(size>>8), byte(size)
	s.chans[s.n] = channel
	s.ends[s.n] = uint32(s.used)
	s.n++
	return p[headerLen:]
}

// start is where packet i begins in buf.
func (s *slab) start(i int) int {
	if i == 0 {
		return 0
	}
	return int(s.ends[i-1])
}

// A cursor is a place between two packets of a ring. The zero cursor is nowhere.
type cursor struct {
	s *slab
	i int
}

// offset counts the bytes of the ring before the cursor.
func (c cursor) offset() int64 { return c.s.base + int64(c.s.start(c.i)) }

// count is how many packets of the ring there are before the cursor.
func (c cursor) count() int64 { return c.s.first + int64(c.i) }

// settle moves a cursor that stands at the end of a slab into the next one, and
// returns it with the number of published packets of its slab.
func (c cursor) normalize() (cursor, int) {
	for {
		n := int(c.s.ready.Load())
		if c.i < n {
			return c, n
		}
		next := c.s.next.Load()
		if next == nil {
			return c, n
		}
		// next was set after the last publication in this slab: look once more.
		if c.i >= int(c.s.ready.Load()) {
			c = cursor{next, 0}
		}
	}
}

// run returns the published bytes behind c as far as they lie in one piece, at
// most about limit (whole packets, one at least), and the cursor behind them.
// Nothing there: no bytes.
func (c cursor) contiguous(limit int) ([]byte, cursor) {
	c, n := c.normalize()
	if c.i >= n {
		return nil, c
	}
	from, j := c.s.start(c.i), n
	if int(c.s.ends[n-1])-from > limit {
		j = max(c.i+1, c.s.find(from+limit))
	}
	return c.s.buf[from:c.s.ends[j-1]], cursor{c.s, j}
}

// find returns the packet that holds byte off of buf: the number of packets that
// end at or before it.
func (s *slab) find(off int) int {
	lo, hi := 0, int(s.ready.Load())
	for lo < hi {
		if m := int(uint(lo+hi) >> 1); int(s.ends[m]) <= off {
			lo = m + 1
		} else {
			hi = m
		}
	}
	return lo
}

// packet returns the packet behind c without its interleaved header, its
// channel, and the cursor behind it; nil if there is none.
func (c cursor) packet() (pkt []byte, channel uint8, after cursor) {
	c, n := c.normalize()
	if c.i >= n {
		return nil, 0, c
	}
	return c.s.buf[c.s.start(c.i)+headerLen : c.s.ends[c.i]], c.s.chans[c.i], cursor{c.s, c.i + 1}
}

func newSlab(size int, base int64) *slab {
	// A packet is rarely below 64 bytes; where it is, the slab ends early.
	n := min(slabPkts, size/64)
	return &slab{buf: make([]byte, size), ends: make([]uint32, n), chans: make([]uint8, n), base: base}
}
