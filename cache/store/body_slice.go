package store

import (
	"context"
)

// startSlice has chunk n fetched, and what follows it: at least to the end of
// its slice, at most up to want or 8 slices, and not what is there already. It is
// false if the cache has stopped. o.mu is held.
func (o *Object) startSlice(n int, want int64) bool {
	m := o.meta()
	unit := o.tiers.Slice
	from := int64(n) * m.Chunk
	to := (from/unit + 1) * unit
	if want < 0 {
		want = m.Size
	}
	to = o.gap(n, min(max(to, min(want, from+8*unit)), m.Size))
	to = min((to+m.Chunk-1)/m.Chunk*m.Chunk, m.Size)
	b := &Body{From: from, To: to, Partial: true}
	b.begin(o)
	if !o.tiers.Home.Spawn(b.fetch) {
		o.bodies = o.bodies[:len(o.bodies)-1]
		return false
	}
	return true
}

// gap returns where the bytes end that are missing from chunk n on; to at most. mu is held.
func (o *Object) gap(n int, to int64) int64 {
	m := o.meta()
	next, _ := o.search(n + 1)
	for _, s := range o.slots[next:] {
		if !s.isEmpty() {
			return min(int64(s.n)*m.Chunk, to)
		}
	}
	return to
}

// fetch has the object's home bring the slice.
func (b *Body) fetch(ctx context.Context) {
	b.End(b.o.tiers.Home.ReadPart(ctx, b.o.is, b.From, b.To, b.Run))
}
