package flow

import (
	"sync"
	"sync/atomic"
)

// maxCopies is how many bytes of a squeeze are copied for all. What is behind them each viewer has to copy.
const maxSharedBytes = 1 << 20

// Copies are the packets of a squeeze as they go out. They are made once for all who begin with it, and read like the ring.
type fastStartCache struct {
	mu      sync.Mutex
	slab    *slab  // nil: there are none
	resume  cursor // where the ring goes on behind them
	readers int
	closed  bool // nobody else begins with the squeeze
}

// slabs are lent for copies: they are large, and needed for milliseconds. Viewers who are slow to read may keep theirs for long,
// so there are maxLent at most.
var (
	slabPool   = sync.Pool{New: func() any { return newSlab(maxSharedBytes, 0) }}
	slabsInUse atomic.Int32
)

const maxSlabsInUse = 64

// enter returns where the copies begin, until leave; nowhere if it is too late to make them. from is where the squeeze does.
func (c *fastStartCache) acquire(q *fastStart, from cursor) cursor {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.slab == nil && !c.closed && slabsInUse.Load() < maxSlabsInUse {
		slabsInUse.Add(1)
		c.slab = slabPool.Get().(*slab)
		c.resume = q.copy(c.slab, from)
	}
	if c.slab == nil {
		return cursor{}
	}
	c.readers++
	return cursor{c.slab, 0}
}

// leave is for a reader who has read the copies, or will not.
func (c *fastStartCache) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readers--
	c.maybeRecycle()
}

func (c *fastStartCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.maybeRecycle()
}

func (c *fastStartCache) maybeRecycle() {
	if c.closed && c.readers == 0 && c.slab != nil {
		slabPool.Put(c.slab)
		slabsInUse.Add(-1)
		c.slab, c.resume = nil, cursor{}
	}
}

// copy fills a slab with what has been published of a squeeze, and returns where that ends.
func (q *fastStart) copy(to *slab, at cursor) (edge cursor) {
	to.n, to.used = 0, 0
	for {
		pkt, ch, after := at.packet()
		if pkt == nil || at.offset() >= q.end || !to.fits(len(pkt)) {
			to.ready.Store(int32(to.n))
			to.base = at.offset() - int64(to.used) // so that offsets tell how much is left
			return at
		}
		if q.isVideo(ch) {
			b := to.append(ch, len(pkt))
			copy(b, pkt)
			q.rewrite(b)
		}
		at = after
	}
}

// Copied has a reader who has just started take the squeeze from copies, if others begin with it as well. Then it is not Squeezed:
// they stand there as they go out.
func (r *Reader) ShareFastStart() {
	if q := r.fastStart; q != nil && r.splice == nil && q.isShared.Load() {
		if first := q.cache.acquire(q, r.at); first.s != nil {
			r.at, r.fastStart, r.shared = first, nil, q
		}
	}
}

// hop goes on in the ring behind the last copy.
func (r *Reader) maybeResumeRing() {
	if r.shared != nil && !r.More() {
		r.at, r.fastStart = r.shared.cache.resume, r.shared
		r.releaseShared()
	}
}

func (r *Reader) releaseShared() {
	if r.shared != nil {
		r.shared.cache.release()
		r.shared = nil
	}
}
