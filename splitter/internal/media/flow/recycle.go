package flow

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"weak"

	"weir/proxy/sys/poison"
)

// A slab that has left the cache is reused if no reader can still see it. With many streams, allocating and collecting
// slabs would otherwise take a quarter of the CPU.
//
// A Reader need not be stopped, and the bytes that it returns stay valid. Every reader therefore holds a lease, to
// which the ring has only a weak pointer: the garbage collector tells when the reader is gone.

// A lease keeps the slabs of a ring from being reused.
type lease struct {
	from atomic.Int64 // ring offset of the first slab that it covers
	_    int64        // the runtime puts smaller objects together, and frees them together
}

// leaseEnded is the start of a lease that covers nothing.
const leaseEnded int64 = math.MaxInt64

func startOf(p weak.Pointer[lease]) int64 {
	if l := p.Value(); l != nil {
		return l.from.Load()
	}
	return leaseEnded
}

// A slabRecycler decides which of a ring's slabs are reused. Flow.mu guards it.
type slabRecycler struct {
	oldest    *packetSlab           // the first slab that has not left the cache; nil if none is reused
	shared    weak.Pointer[lease]   // of all readers that do not borrow
	holders   int                   // readers that have taken shared since it was last found to be unused
	lentUntil int64                 // earlier ones may hold bytes of the slabs that start before this offset
	borrowers []weak.Pointer[lease] // see Reader.Borrow
}

// lend returns the lease of the readers that do not borrow.
func (c *slabRecycler) lend() *lease {
	l := c.shared.Value()
	if l == nil {
		l = new(lease)
		c.shared = weak.Make(l)
	}
	c.holders++
	return l
}

// isLent reports whether the ring may have readers that do not borrow.
func (c *slabRecycler) isLent() bool { return c.holders > 0 }

// isActive reports whether the slabs that are written now are likely to be reused.
func (c *slabRecycler) isActive() bool { return c.oldest != nil && !c.isLent() }

// hasReaders reports whether the ring may have any reader.
func (c *slabRecycler) hasReaders() bool {
	return c.isLent() && c.shared.Value() != nil || c.sweepBorrowers() != leaseEnded
}

// sweepBorrowers removes the leases that have ended, or whose readers are gone. It returns the ring offset of the first
// slab that the others cover, or leaseEnded.
func (c *slabRecycler) sweepBorrowers() (first int64) {
	first = leaseEnded
	c.borrowers = slices.DeleteFunc(c.borrowers, func(p weak.Pointer[lease]) bool {
		start := startOf(p)
		first = min(first, start)
		return start == leaseEnded
	})
	return first
}

// recycle reuses the slabs before keep, or leaves them to the garbage collector if a reader may see them.
func (c *slabRecycler) recycle(keep, tail *packetSlab) {
	if c.oldest == nil || keep.base <= c.oldest.base {
		return
	}
	if c.isLent() && c.shared.Value() == nil {
		c.holders, c.lentUntil = 0, tail.base+1
	}
	for borrowed := c.sweepBorrowers(); c.oldest.base < keep.base; c.oldest = c.oldest.pendingNext {
		s := c.oldest
		isLeased := c.isLent() || s.base < c.lentUntil || s.base >= borrowed
		if pool := slabPool(len(s.buf)); !isLeased && pool != nil {
			poison.Fill(s.buf)
			pool.Put(&packetSlab{slabMemory: s.slabMemory})
			s.slabMemory = slabMemory{} // a stray cursor panics instead of reading another stream
		}
	}
}

// pooledSlab is the size of the smallest slabs that are reused, in bytes. The others have multiples of it.
const pooledSlab = 32 << 10

// freeSlabs holds the empty slabs that wait for reuse, by size.
var freeSlabs [maxSlab / pooledSlab]sync.Pool

// slabPool returns the pool for slabs of size bytes, or nil if they are not reused.
func slabPool(size int) *sync.Pool {
	if size == 0 || size%pooledSlab != 0 {
		return nil
	}
	return &freeSlabs[size/pooledSlab-1]
}

// reuseSlab returns a slab of size bytes, which must have a pool, for about n packets.
func reuseSlab(size, n int) *packetSlab {
	s, _ := slabPool(size).Get().(*packetSlab)
	if s == nil {
		return newSlab(size, n)
	}
	if len(s.index) < n*3/4 {
		s.index = make([]packetEntry, n)
	}
	return s
}

// recycle reuses the slabs before the cache and the frame that is being received. It must follow a publication.
func (f *Flow) recycle() {
	r := f.ring
	if !r.hasMoved {
		return
	}
	r.hasMoved = false
	keep, oldestKey := r.published, r.gop
	if len(r.history) > 0 {
		oldestKey = r.history[0].ringCursor
	}
	for _, s := range []*packetSlab{oldestKey.s, f.video.frame.at.s} {
		if s != nil && s.base < keep.base {
			keep = s
		}
	}
	r.recycler.recycle(keep, r.tail)
}

// Borrow promises that a reader, which has just been created or started, is not copied, and that the bytes which it
// returns are used only until it is read again. The flow then reuses the memory of the packets that it has passed.
func (r *Reader) Borrow() {
	f := r.flow
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &f.ring.recycler
	if len(c.borrowers) == cap(c.borrowers) { // a flow without packets does not recycle
		c.sweepBorrowers()
		c.borrowers = slices.Grow(c.borrowers, len(c.borrowers))
	}
	r.lease, r.isBorrowing = new(lease), true
	c.holders, c.borrowers = c.holders-1, append(c.borrowers, weak.Make(r.lease))
}

// leaseFrom limits the lease of a borrowing reader to the slabs from a ring offset on.
func (r *Reader) leaseFrom(offset int64) {
	if r.isBorrowing && r.leased != offset {
		r.leased = offset
		r.lease.from.Store(offset)
	}
}

// renewLease limits the lease of a borrowing reader to the slabs from its position on.
func (r *Reader) renewLease() {
	if r.shared == nil && !r.waiting { // or the position is not in the ring
		r.leaseFrom(r.at.s.base)
	}
}

// endLease gives up the reader's lease.
func (r *Reader) endLease() {
	r.leaseFrom(leaseEnded)
	r.lease, r.leased, r.isBorrowing = nil, 0, false
}
