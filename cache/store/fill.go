package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// A Body is bytes on their way into an object: all of it, or a slice. It outlives the viewer who caused it.
// Readers do not slow it, but for objects so large that one far ahead would push everything else
// out.
type Fill struct {
	From    int64
	To      int64 // one behind its last byte; -1: the end, wherever it is
	Partial bool  // not the whole object

	o         *Object
	pos       int64 // of the next byte; guarded by o.mu
	published bool  // viewers may have had the beginning
	began     time.Time

	n       int            // the chunk that is being filled
	c       *Chunk         // nil: not by this body
	full    int            // its length when it is complete
	discard []byte         // where bytes go that are there already
	pending []pendingChunk // for the disk
}

// A ready is a chunk that is complete, held once more.
type pendingChunk struct {
	n int
	c *Chunk
}

// covers reports whether the body is going to bring a byte. o.mu is held.
func (b *Fill) covers(off int64) bool { return b.pos <= off && (b.To < 0 || off < b.To) }

// Begin lets a body come into an object. It must be ended.
func (b *Fill) Begin(o *Object) {
	o.mu.Lock()
	defer o.mu.Unlock()
	b.begin(o)
}

// begin is Begin with o.mu held.
func (b *Fill) begin(o *Object) {
	b.o = o
	b.pos, b.n, b.began = b.From, -1, time.Now()
	b.o.fills = append(b.o.fills, b)
}

// End takes it out again; what was left incomplete goes.
func (b *Fill) End(err error) {
	o := b.o
	o.mu.Lock()
	defer o.mu.Unlock()
	b.releaseChunk()
	o.fills = slices.DeleteFunc(o.fills, func(g *Fill) bool { return g == b })
	if o.readers.count == 0 {
		o.unpinUnneeded()
	}
	o.err = err
	switch {
	case err == nil, errors.Is(err, ErrAbandoned), errors.Is(err, ErrNoMemory) && o.isSliced():
	case !b.Partial, !o.meta().Sliced, errors.Is(err, ErrChanged):
		o.invalidate() // its readers may still have slices fetched, if nothing has changed
	}
	if len(o.fills) == 0 {
		o.readers.followers = nil
	}
	if !o.hasData() {
		o.invalidate()
	}
	o.notify()
	o.freeIfUnused()
}

// letGo drops the hold on the current chunk, and the chunk if it is not
// complete. o.mu is held.
func (b *Fill) releaseChunk() {
	if b.c == nil {
		return
	}
	if s := b.o.slot(b.n); s.ram == b.c && !s.complete {
		b.o.vacate(s)
	}
	b.c.Unpin()
	b.c = nil
}

// Run reads a body until its end, or until there is no more to be filled. ctx ends it.
func (b *Fill) Run(ctx context.Context, body io.Reader) error {
	for {
		if done, err := b.pace(ctx); done || err != nil {
			return err
		}
		dst, err := b.buffer(ctx)
		if err != nil {
			return err
		}
		if len(dst) == 0 {
			return b.checkEOF(body)
		}
		k, err := body.Read(dst)
		if k > 0 {
			Evict(b.advance(k))
			b.flushToDisk()
		}
		switch {
		case err == io.EOF:
			return b.finish()
		case err != nil:
			return err
		}
	}
}

// beyond is called when all that was wanted has come.
func (b *Fill) checkEOF(body io.Reader) error {
	if b.Partial {
		return nil
	}
	// The size was known: what a transport of HTTP gives ends here.
	if k, err := body.Read(make([]byte, 1)); k > 0 || err != nil && err != io.EOF {
		return fmt.Errorf("body is not of %d bytes as announced: %w", b.o.size(), ErrChanged)
	}
	return b.finish()
}

// Ready takes memory for what comes first. Without an error viewers may be shown the object.
func (b *Fill) Reserve(ctx context.Context) error {
	_, err := b.buffer(ctx)
	b.published = err == nil
	return err
}

// place returns where the next bytes go; nothing if no more are wanted.
func (b *Fill) buffer(ctx context.Context) ([]byte, error) {
	o := b.o
	m := o.meta()
	if b.To >= 0 && b.pos >= b.To || m.Size > 0 && b.pos >= m.Size {
		return nil, nil
	}
	n := int(b.pos / m.Chunk)
	if n != b.n {
		if err := b.beginChunk(ctx, n, m); err != nil {
			return nil, err
		}
	}
	at := int(b.pos - int64(n)*m.Chunk)
	switch {
	case b.c != nil:
		return b.c.AvailableBuffer(), nil
	case b.Partial:
		return nil, nil // somebody else has this, and what comes behind it
	}
	if b.discard == nil {
		b.discard = make([]byte, 32<<10)
	}
	return b.discard[:min(len(b.discard), b.full-at)], nil
}

// enter begins chunk n, if nobody else has it.
func (b *Fill) beginChunk(ctx context.Context, n int, m *Meta) error {
	o := b.o
	b.n, b.full = n, m.ChunkLen(n)
	if o.hasChunk(n) {
		return nil
	}
	c, err := b.allocChunk(ctx, o.overhead(n))
	if err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if s := o.slot(n); s.ram == nil {
		s.ram, s.complete = c, false
		c.Attach()
		b.c = c
		return nil
	}
	c.Unpin()
	return nil
}

// room returns memory for the chunk that begins, and extra bytes of bookkeeping.
func (b *Fill) allocChunk(ctx context.Context, extra int64) (*Chunk, error) {
	if c := b.o.tiers.RAM.Alloc(b.full, extra, max(b.o.size(), b.pos), ctx.Done()); c != nil {
		return c, nil
	}
	if b.o.isSliced() || !b.published {
		return nil, ErrNoMemory // viewers can have it from the origin
	}
	return b.reclaimChunk(ctx, extra)
}

// took accounts for k bytes that have come, and wakes who waits for them.
func (b *Fill) advance(k int) (evicted []RAMEntry) {
	o := b.o
	o.tiers.Filled.Add(uint64(k))
	o.mu.Lock()
	defer o.mu.Unlock()
	b.pos += int64(k)
	if b.c != nil {
		b.c.Advance(k)
		if len(b.c.Bytes()) == b.full {
			evicted = b.complete()
		}
	}
	o.notify()
	return evicted
}

// complete hands the current chunk over. o.mu is held.
func (b *Fill) complete() (evicted []RAMEntry) {
	c := b.c
	o := b.o
	evicted = o.addComplete(b.n, c)
	if o.tiers.Disk != nil && !o.invalid && b.n <= maxDiskChunk && o.info.Durable() {
		b.pending = append(b.pending, pendingChunk{b.n, c}) // takes over the hold
		o.tiers.Disk.backlog.unwritten.Add(1)
	} else {
		c.Unpin()
	}
	b.c = nil
	return evicted
}

// finish is the end of a body: the size is known now, if it was not.
func (b *Fill) finish() error {
	o := b.o
	m := o.meta()
	want := m.Size
	if b.Partial {
		want = b.To
	}
	if want >= 0 && b.pos != want {
		return fmt.Errorf("body ends at byte %d of %d: %w", b.pos, want, io.ErrUnexpectedEOF)
	}
	if want >= 0 && (want > 0 || b.Partial) {
		return nil
	}
	o.info.Ended(b.pos)
	if b.pos%m.Chunk == 0 && b.pos > 0 {
		return nil // the last chunk was a full one
	}
	if b.n < 0 || b.pos == 0 { // an empty body has a place in the index, too
		b.n = -1
		if err := b.beginChunk(context.Background(), 0, o.meta()); err != nil {
			return err
		}
	}
	Evict(b.completeLast())
	b.flushToDisk()
	return nil
}

// completeLast completes the short chunk at the end of the body, if there is one.
func (b *Fill) completeLast() (evicted []RAMEntry) {
	b.o.mu.Lock()
	defer b.o.mu.Unlock()
	if b.c == nil {
		return nil
	}
	return b.complete()
}

// store hands complete chunks to the disk.
func (b *Fill) flushToDisk() {
	for _, r := range b.pending {
		b.o.tiers.Disk.Write(b.o, r.n, r.c)
	}
	b.pending = b.pending[:0]
}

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
	to = o.gapEnd(n, min(max(to, min(want, from+8*unit)), m.Size))
	to = min((to+m.Chunk-1)/m.Chunk*m.Chunk, m.Size)
	b := &Fill{From: from, To: to, Partial: true}
	b.begin(o)
	if !o.tiers.Home.Spawn(b.fetch) {
		o.fills = o.fills[:len(o.fills)-1]
		return false
	}
	return true
}

// gap returns where the bytes end that are missing from chunk n on; to at most. mu is held.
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

// fetch has the object's home bring the slice.
func (b *Fill) fetch(ctx context.Context) {
	b.End(b.o.tiers.Home.ReadPart(ctx, b.o.info, b.From, b.To, b.Run))
}
