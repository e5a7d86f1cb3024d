package flow

import "sync/atomic"

// MinPast is the least bound of a budget, in bytes: twice what one ring may keep.
const MinCacheBytes = 2 * maxGOPBytes

// A budget bounds what all rings of an edge keep for viewers who are yet to come.
// A ring that nobody watches gives up what it keeps before one that is watched,
// and among these the large ones do; its next viewers wait for a key frame. What
// viewers who lag hold is bounded elsewhere, by maxBehind for each.
type budget struct {
	max     int64 // bytes; 0: no bound
	used    atomic.Int64
	rings   atomic.Int64 // that keep something
	dropped atomic.Int64 // times that one gave up what it kept
}

// spend notes that a ring now keeps size bytes, and reports whether it may.
func (b *budget) reserve(r *ring, size int64) bool {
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
		// Those that are not watched are first, and come to it within a burst.
		if used <= b.max || size < b.max/max(b.rings.Load(), 1) {
			return true
		}
	}
	b.dropped.Add(1)
	return false
}

// affords reports whether a ring may keep size bytes of which it could do without some: a quarter is left to the others.
func (b *budget) canAfford(r *ring, size int64) bool {
	return b == nil || b.max == 0 || b.used.Load()-r.reserved+size <= b.max-b.max/4
}
