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

	o     *Object
	pos   int64 // of the next byte; guarded by o.mu
	shown bool  // viewers may have had the beginning
	began time.Time

	n     int     // the chunk that is being filled
	c     *Chunk  // nil: not by this body
	full  int     // its length when it is complete
	skip  []byte  // where bytes go that are there already
	ready []ready // for the disk
}

// A ready is a chunk that is complete, held once more.
type ready struct {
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
	b.o.bodies = append(b.o.bodies, b)
}

// End takes it out again; what was left incomplete goes.
func (b *Fill) End(err error) {
	o := b.o
	o.mu.Lock()
	defer o.mu.Unlock()
	b.letGo()
	o.bodies = slices.DeleteFunc(o.bodies, func(g *Fill) bool { return g == b })
	if o.audience.readers == 0 {
		o.parted()
	}
	o.err = err
	switch {
	case err == nil, errors.Is(err, ErrAbandoned), errors.Is(err, ErrNoMemory) && o.sliced():
	case !b.Partial, !o.meta().Sliced, errors.Is(err, ErrChanged):
		o.die() // its readers may still have slices fetched, if nothing has changed
	}
	if len(o.bodies) == 0 {
		o.audience.followers = nil
	}
	if !o.anything() {
		o.die()
	}
	o.notify()
	o.bury()
}

// letGo drops the hold on the current chunk, and the chunk if it is not
// complete. o.mu is held.
func (b *Fill) letGo() {
	if b.c == nil {
		return
	}
	if s := b.o.slot(b.n); s.ram == b.c && !s.whole {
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
		dst, err := b.place(ctx)
		if err != nil {
			return err
		}
		if len(dst) == 0 {
			return b.beyond(body)
		}
		k, err := body.Read(dst)
		if k > 0 {
			Evict(b.took(k))
			b.store()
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
func (b *Fill) beyond(body io.Reader) error {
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
	_, err := b.place(ctx)
	b.shown = err == nil
	return err
}

// place returns where the next bytes go; nothing if no more are wanted.
func (b *Fill) place(ctx context.Context) ([]byte, error) {
	o := b.o
	m := o.meta()
	if b.To >= 0 && b.pos >= b.To || m.Size > 0 && b.pos >= m.Size {
		return nil, nil
	}
	n := int(b.pos / m.Chunk)
	if n != b.n {
		if err := b.enter(ctx, n, m); err != nil {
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
	if b.skip == nil {
		b.skip = make([]byte, 32<<10)
	}
	return b.skip[:min(len(b.skip), b.full-at)], nil
}

// enter begins chunk n, if nobody else has it.
func (b *Fill) enter(ctx context.Context, n int, m *Meta) error {
	o := b.o
	b.n, b.full = n, m.ChunkLen(n)
	if o.hasChunk(n) {
		return nil
	}
	c, err := b.room(ctx, o.overhead(n))
	if err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if s := o.slot(n); s.ram == nil {
		s.ram, s.whole = c, false
		c.Attach()
		b.c = c
		return nil
	}
	c.Unpin()
	return nil
}

// room returns memory for the chunk that begins, and extra bytes of bookkeeping.
func (b *Fill) room(ctx context.Context, extra int64) (*Chunk, error) {
	if c := b.o.tiers.RAM.Alloc(b.full, extra, max(b.o.size(), b.pos), ctx.Done()); c != nil {
		return c, nil
	}
	if b.o.sliced() || !b.shown {
		return nil, ErrNoMemory // viewers can have it from the origin
	}
	return b.squeeze(ctx, extra)
}

// took accounts for k bytes that have come, and wakes who waits for them.
func (b *Fill) took(k int) (gone []RAMEntry) {
	o := b.o
	o.tiers.Filled.Add(uint64(k))
	o.mu.Lock()
	defer o.mu.Unlock()
	b.pos += int64(k)
	if b.c != nil {
		b.c.Advance(k)
		if len(b.c.Bytes()) == b.full {
			gone = b.complete()
		}
	}
	o.notify()
	return gone
}

// complete hands the current chunk over. o.mu is held.
func (b *Fill) complete() (gone []RAMEntry) {
	c := b.c
	o := b.o
	gone = o.completed(b.n, c)
	if o.tiers.Disk != nil && !o.dead && b.n <= maxDiskChunk && o.is.Durable() {
		b.ready = append(b.ready, ready{b.n, c}) // takes over the hold
		o.tiers.Disk.backlog.unwritten.Add(1)
	} else {
		c.Unpin()
	}
	b.c = nil
	return gone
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
	o.is.Ended(b.pos)
	if b.pos%m.Chunk == 0 && b.pos > 0 {
		return nil // the last chunk was a full one
	}
	if b.n < 0 || b.pos == 0 { // an empty body has a place in the index, too
		b.n = -1
		if err := b.enter(context.Background(), 0, o.meta()); err != nil {
			return err
		}
	}
	Evict(b.completeLast())
	b.store()
	return nil
}

// completeLast completes the short chunk at the end of the body, if there is one.
func (b *Fill) completeLast() (gone []RAMEntry) {
	b.o.mu.Lock()
	defer b.o.mu.Unlock()
	if b.c == nil {
		return nil
	}
	return b.complete()
}

// store hands complete chunks to the disk.
func (b *Fill) store() {
	for _, r := range b.ready {
		b.o.tiers.Disk.Write(b.o, r.n, r.c)
	}
	b.ready = b.ready[:0]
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
	to = o.gap(n, min(max(to, min(want, from+8*unit)), m.Size))
	to = min((to+m.Chunk-1)/m.Chunk*m.Chunk, m.Size)
	b := &Fill{From: from, To: to, Partial: true}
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
func (b *Fill) fetch(ctx context.Context) {
	b.End(b.o.tiers.Home.ReadPart(ctx, b.o.is, b.From, b.To, b.Run))
}
