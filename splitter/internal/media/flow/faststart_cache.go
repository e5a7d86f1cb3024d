package flow

import (
	"sync"
	"sync/atomic"
	"weak"
)

// maxSharedBytes is how much of the cached GOP has its timestamps compressed once, in a copy that new viewers share.
// Each viewer compresses the timestamps of the remaining packets itself.
const maxSharedBytes = 1 << 20

// A catchUpPacketCache is a copy of the cached GOP's video packets with their timestamps already compressed. Viewers
// that start at the same moment share it, and read it with a ringCursor.
type catchUpPacketCache struct {
	mu      sync.Mutex
	slab    *packetSlab // nil until built, and after recycling
	resume  ringCursor  // ring position after the last cached packet
	readers int
	closed  bool // no further viewer will use this fast start
}

// The slabs of fast-start caches are large and usually needed for only milliseconds, so they are recycled. A slow
// viewer can hold one for long, so at most maxSlabsInUse are out at a time.
var (
	spareSlabs weakSlabStack
	slabsInUse atomic.Int32
)

// A weakSlabStack holds slabs until the next garbage collection. A sync.Pool would keep one per processor alive, and
// each would raise the heap's goal by twice its size.
type weakSlabStack struct {
	mu    sync.Mutex
	slabs []weak.Pointer[packetSlab]
}

func (s *weakSlabStack) get() *packetSlab {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.slabs) > 0 {
		slab := s.slabs[len(s.slabs)-1].Value()
		s.slabs = s.slabs[:len(s.slabs)-1]
		if slab != nil {
			return slab
		}
	}
	return newSlab(maxSharedBytes, slabPkts)
}

func (s *weakSlabStack) put(slab *packetSlab) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.slabs = append(s.slabs, weak.Make(slab))
}

const maxSlabsInUse = 64

// acquire returns a cursor at the first cached packet, and the caller must later call release. The first call fills the
// cache from the ring buffer, starting at from. If the cache cannot be filled, acquire returns the zero cursor and
// needs no release.
func (c *catchUpPacketCache) acquire(q *gopCatchUp, from ringCursor) ringCursor {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.slab == nil && !c.closed && slabsInUse.Load() < maxSlabsInUse {
		slabsInUse.Add(1)
		c.slab = spareSlabs.get()
		c.resume = q.copy(c.slab, from)
	}
	if c.slab == nil {
		return ringCursor{}
	}
	c.readers++
	return ringCursor{c.slab, 0}
}

// release ends a reader's use of the cache.
func (c *catchUpPacketCache) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readers--
	c.maybeRecycle()
}

func (c *catchUpPacketCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.maybeRecycle()
}

func (c *catchUpPacketCache) maybeRecycle() {
	if c.closed && c.readers == 0 && c.slab != nil {
		spareSlabs.put(c.slab)
		slabsInUse.Add(-1)
		c.slab, c.resume = nil, ringCursor{}
	}
}

// copy copies the fast start's video packets from ring position at into a slab, and compresses their timestamps. It
// returns the ring position after the last packet that it has read.
func (c *gopCatchUp) copy(to *packetSlab, at ringCursor) (edge ringCursor) {
	to.n, to.used = 0, 0
	for {
		pkt, ch, after := at.packet()
		if pkt == nil || at.offset() >= c.end || !to.fits(len(pkt)) {
			to.ready.Store(int32(to.n))
			to.base = at.offset() - int64(to.used) // so that offsets still measure the distance to the live edge
			return at
		}
		if c.isVideo(ch) {
			b := to.append(ch, len(pkt))
			copy(b, pkt)
			c.rewrite(b)
		}
		at = after
	}
}

// ShareFastStart lets a new reader use a shared copy of the cached GOP, in which the timestamps are already compressed.
// It does so only if other viewers started at the same point. NeedsRewrite is false while the reader reads that copy.
func (r *Reader) ShareFastStart() {
	if q := r.catchUp; q != nil && r.splice == nil && q.isShared.Load() {
		if first := q.cache.acquire(q, r.at); first.s != nil {
			r.at, r.catchUp, r.shared = first, nil, q
		}
	}
}

// maybeResumeRing switches the reader to the flow's ring buffer once it has read all the cached fast-start packets,
// which viewers share.
func (r *Reader) maybeResumeRing() {
	if r.shared != nil && !r.More() {
		r.at, r.catchUp = r.shared.cache.resume, r.shared
		r.releaseShared()
	}
}

func (r *Reader) releaseShared() {
	if r.shared != nil {
		r.shared.cache.release()
		r.shared = nil
	}
}
