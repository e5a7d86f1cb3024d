package flow

import "sync/atomic"

// MinCacheBytes is the smallest usable limit for a FanoutPool's GOP caches, in bytes: two GOPs of the largest size.
const MinCacheBytes = 2 * maxGOPBytes

// A gopCacheBudget limits the total size of all rings' GOP caches. When it runs low, rings without viewers drop their
// cache first, then rings that hold more than an even share. New viewers of such a ring wait for a keyframe. The memory
// that slow viewers hold is bounded separately, by maxLagBytes.
type gopCacheBudget struct {
	max     int64 // bytes; 0 means unlimited
	used    atomic.Int64
	rings   atomic.Int64 // number of rings with a reservation
	dropped atomic.Int64 // number of times that a ring had to drop its cache

	idle struct{ rings, gops, bytes atomic.Int64 } // the sum of all idleShares
}

// An idleShare is what a ring counts for if it had no receivers at its last keyframe. Any other has the zero value.
type idleShare struct {
	rings int64 // 1
	gops  int64 // 1 once a GOP has ended
	bytes int64 // of the last GOP
}

// maxIdleHistories is how many streams without viewers keep their usual history. It serves only a stream's first HLS
// viewer, and takes most of its memory.
const maxIdleHistories = 32

// setIdle replaces the share of r.
func (b *gopCacheBudget) setIdle(r *packetRing, share idleShare) {
	if b == nil {
		return
	}
	b.idle.rings.Add(share.rings - r.idle.rings)
	b.idle.gops.Add(share.gops - r.idle.gops)
	b.idle.bytes.Add(share.bytes - r.idle.bytes)
	r.idle = share
}

func (b *gopCacheBudget) hasManyIdle() bool {
	return b != nil && b.idle.rings.Load() > maxIdleHistories
}

// isCrowdedByIdle reports whether isCrowded would hold if the idle rings kept their usual three GOPs. Those in their
// first GOP count with the mean size. Streams that start together would otherwise allocate a history for one GOP, and
// that memory stays resident for minutes.
func (b *gopCacheBudget) isCrowdedByIdle() bool {
	meanGOP := b.idle.bytes.Load() / max(b.idle.gops.Load(), 1)
	return b.max > 0 && 3*meanGOP*b.idle.rings.Load() > b.max/8
}

// reserve records that ring r's GOP cache now takes size bytes, and reports whether the memory budget allows that.
func (b *gopCacheBudget) reserve(r *packetRing, size int64) bool {
	if b == nil {
		return true
	}
	switch {
	case r.reserved == 0 && size > 0:
		b.rings.Add(1)
	case r.reserved > 0 && size == 0:
		b.rings.Add(-1)
	}
	used := b.used.Add(size - r.reserved)
	r.reserved = size
	if b.max == 0 || size == 0 || used <= b.max-b.max/8 {
		return true
	}
	if r.hasReceivers == nil || r.hasReceivers() {
		// This ring has viewers, so it may keep its GOP cache for longer. Rings without viewers drop theirs first, when
		// they next publish packets.
		if used <= b.max || size < b.max/max(b.rings.Load(), 1) {
			return true
		}
	}
	b.dropped.Add(1)
	return false
}

// canAfford reports whether r may hold size bytes, including optional history, and still leave a quarter of the budget
// free.
func (b *gopCacheBudget) canAfford(r *packetRing, size int64) bool {
	return b == nil || b.max == 0 || b.used.Load()-r.reserved+size <= b.max-b.max/4
}

// isCrowded reports whether more than an eighth of the budget is in use.
func (b *gopCacheBudget) isCrowded() bool { return b != nil && b.max > 0 && b.used.Load() > b.max/8 }
