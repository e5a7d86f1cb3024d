package store

import (
	"context"
	"slices"

	"weir/proxy"
)

// On a slow link, a slice may begin in the middle of a chunk, so that the requested bytes come first. The chunk then
// has a hole at its start, which a second fill closes when the first has reached the chunk's end.

// maxAlignment is how many bytes a fill requests before the needed ones to save that second fill: about two round trips
// of a new TCP connection (RFC 6928).
const maxAlignment = 32 << 10

// A hole is the range of a chunk's bytes that are missing, although later ones are present.
type hole struct{ from, to int32 }

func (h hole) contains(at int) bool { return int(h.from) <= at && at < int(h.to) }

// readableTo returns the end of the bytes in RAM that follow an offset within the chunk.
func (s *chunkLocation) readableTo(at int) int {
	switch {
	case s.ram == nil, s.hole.contains(at):
		return at
	case at < int(s.hole.from):
		return int(s.hole.from)
	}
	return max(at, len(s.ram.Bytes()))
}

// SliceStart returns where a fill begins if the byte at off is needed, and chunks have the given size.
func (t *Tiers) SliceStart(off, chunk int64) int64 {
	if off%chunk <= maxAlignment || !t.isLinkSlow() {
		return off - off%chunk
	}
	return off
}

// newSlice returns a fill for the missing bytes from an offset to the end of the slice that has the byte before to. It
// stops before the next chunk that is already present. o.mu must be held.
func (o *Object) newSlice(from, to int64, fetch SliceFetcher) *Fill {
	m, unit := o.meta(), o.tiers.Slice
	to = o.gapEnd(int(from/m.Chunk), (to+unit-1)/unit*unit)
	to = min((to+m.Chunk-1)/m.Chunk*m.Chunk, m.Size)
	from = o.tiers.SliceStart(from, m.Chunk)
	return &Fill{From: from, To: to, Partial: true, Fetch: fetch, demand: new(proxy.Demand)}
}

// start attaches the fill of a slice to o, and runs it. It returns false if the cache has stopped. o.mu must be held.
func (b *Fill) start(o *Object) bool {
	fetch := b.Fetch
	if fetch == nil {
		fetch = o.readPart
	}
	b.begin(o)
	run := func(ctx context.Context) { b.End(fetch(ctx, Slice{b.From, b.To, b.demand, b.Run})) }
	if !o.tiers.Home.Spawn(run) {
		o.fills = o.fills[:len(o.fills)-1]
		return false
	}
	return true
}

// startHead passes the current chunk, which is full but for its hole, to a new fill. o.mu must be held.
func (b *Fill) startHead() {
	head := &Fill{
		From: b.From - b.From%b.o.meta().Chunk, To: b.From, Partial: true, Fetch: b.Fetch,
		demand: new(proxy.Demand), isHead: true, hasHadReader: true, c: b.c,
	}
	if head.start(b.o) { // it first takes o.mu
		head.n, b.c = b.n, nil
	}
	b.releaseChunk()
}

// Prefetch starts fetching the first missing slices between two offsets, and reports whether there are any.
func (o *Object) Prefetch(from, to int64) bool {
	m := o.meta()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !m.Sliced || o.invalid {
		return false
	}
	for at := from - from%m.Chunk; at < min(to, m.Size); at += m.Chunk {
		if !o.peek(int(at/m.Chunk)).isEmpty() || o.isFilling(at) {
			continue
		}
		b := o.newSlice(at, to, nil)
		b.demand = proxy.BackgroundDemand()
		b.demand.IsPrefetch = true
		return b.start(o)
	}
	return false
}

// isFilling reports whether a running fill will deliver the byte at off. mu must be held.
func (o *Object) isFilling(off int64) bool {
	return slices.ContainsFunc(o.fills, func(b *Fill) bool { return b.covers(off) })
}

// gapEnd returns the offset of the first present chunk after chunk n, or to if that is smaller. mu must be held.
func (o *Object) gapEnd(n int, to int64) int64 {
	m := o.meta()
	next, _ := o.search(n + 1)
	for _, s := range o.slots[next:] {
		if !s.isEmpty() {
			return min(int64(s.n)*m.Chunk, to)
		}
	}
	return to
}

// readPart is the default SliceFetcher.
func (o *Object) readPart(ctx context.Context, s Slice) error {
	return o.tiers.Home.ReadPart(ctx, o.info, s)
}
