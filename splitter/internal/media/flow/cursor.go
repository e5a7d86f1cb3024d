package flow

import (
	"sync/atomic"
)

// Slab sizes in bytes, and the most packets in a slab. See packetRing.addSlab for the sizes in between.
const (
	minSlab  = 16 << 10
	maxSlab  = 256 << 10
	slabPkts = 4096
)

// headerLen is the length of the RTSP interleaved header before each packet: '$', channel and length (RFC 2326 §10.12).
const headerLen = 4

// A packetSlab is a block of consecutive packets, each preceded by its interleaved header. Unless a slabRecycler takes
// its memory, the garbage collector frees it when neither the ring nor a cursor refers to it or to an earlier slab.
type packetSlab struct {
	slabMemory
	base  int64 // bytes in the ring before this slab
	first int64 // packets in the ring before this slab

	n           int                        // packets written; writer only
	used        int                        // bytes written; writer only
	pendingNext *packetSlab                // the next slab, published or not; writer only
	ready       atomic.Int32               // packets published
	next        atomic.Pointer[packetSlab] // set after this slab's last packet is published
}

// A slabMemory holds the packets of a slab, and their index.
type slabMemory struct {
	buf   []byte // never resized, because readers use it while the writer appends
	index []packetEntry
}

// A packetEntry describes a packet of a slab.
type packetEntry struct {
	end   uint32 // offset in buf
	shift uint32 // normalized minus stored timestamp
}

// fits reports whether the slab has room for a packet of size bytes.
func (s *packetSlab) fits(size int) bool {
	return s.n < len(s.index) && len(s.buf)-s.used >= headerLen+size
}

// append reserves space for a packet that fits, writes its interleaved header, and returns the space.
func (s *packetSlab) append(channel uint8, size int) []byte {
	p := s.buf[s.used : s.used+headerLen+size]
	s.used += len(p)
	p[0], p[1], p[2], p[3] = '$', channel, byte(size>>8), byte(size)
	s.index[s.n].end = uint32(s.used)
	s.n++
	return p[headerLen:]
}

// start returns the offset of packet i in buf.
func (s *packetSlab) start(i int) int {
	if i == 0 {
		return 0
	}
	return int(s.index[i-1].end)
}

// packet returns packet i without its interleaved header, and its channel: 2×track for RTP, plus 1 for RTCP.
func (s *packetSlab) packet(i int) (pkt []byte, channel uint8) {
	b := s.buf[s.start(i):s.index[i].end]
	return b[headerLen:], b[1]
}

// A ringCursor is a position between two packets of a ring. The zero cursor means no position.
type ringCursor struct {
	s *packetSlab
	i int
}

// offset returns the number of bytes in the ring before the cursor.
func (c ringCursor) offset() int64 { return c.s.base + int64(c.s.start(c.i)) }

// count returns the number of packets in the ring before the cursor.
func (c ringCursor) count() int64 { return c.s.first + int64(c.i) }

// normalize moves a cursor at the end of a finished slab to the start of the next. It also returns the number of
// published packets in the resulting slab.
func (c ringCursor) normalize() (ringCursor, int) {
	for {
		n := int(c.s.ready.Load())
		if c.i < n {
			return c, n
		}
		next := c.s.next.Load()
		if next == nil {
			return c, n
		}
		// Packets may have been published between the loads of ready and next, so check ready again.
		if c.i >= int(c.s.ready.Load()) {
			c = ringCursor{next, 0}
		}
	}
}

// contiguous returns the published packets after c that are contiguous in memory, and the cursor after them. It returns
// whole packets up to limit bytes, but at least one if there is any.
func (c ringCursor) contiguous(limit int) ([]byte, ringCursor) {
	c, n := c.normalize()
	if c.i >= n {
		return nil, c
	}
	from, j := c.s.start(c.i), n
	if c.s.start(n)-from > limit {
		j = max(c.i+1, c.s.find(from+limit))
	}
	return c.s.buf[from:c.s.start(j)], ringCursor{c.s, j}
}

// find returns the index of the packet that contains offset off of buf, which is the number of packets that end at or
// before off.
func (s *packetSlab) find(off int) int {
	lo, hi := 0, int(s.ready.Load())
	for lo < hi {
		if m := int(uint(lo+hi) >> 1); int(s.index[m].end) <= off {
			lo = m + 1
		} else {
			hi = m
		}
	}
	return lo
}

// packet returns the packet after c without its interleaved header, its channel, and the cursor after it. pkt is nil if
// nothing more is published.
func (c ringCursor) packet() (pkt []byte, channel uint8, after ringCursor) {
	c, n := c.normalize()
	if c.i >= n {
		return nil, 0, c
	}
	pkt, channel = c.s.packet(c.i)
	return pkt, channel, ringCursor{c.s, c.i + 1}
}

// newSlab returns a slab for size bytes in at most n packets.
func newSlab(size, n int) *packetSlab {
	return &packetSlab{slabMemory: slabMemory{make([]byte, size), make([]packetEntry, n)}}
}
