package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"weir/proxy"
)

// A Fill writes a response body, or one slice of it, into an Object. It outlives the request that started it, but a
// large one neither runs far ahead of its readers nor continues without them.
type Fill struct {
	From    int64
	To      int64 // exclusive; -1 for the end of the object
	Partial bool  // the fill is a slice, not the whole object
	// Fetch, if set, replaces CacheCallbacks.ReadPart for the bytes between the start of the first chunk and From.
	Fetch SliceFetcher

	o         *Object
	pos       int64 // offset of the next byte; guarded by o.mu
	published bool  // viewers may already have received the first bytes
	began     time.Time
	isHead    bool // it closes the hole of a chunk; see startHead

	// These are guarded by o.mu.
	demand       *proxy.Demand // of the origin request; may be nil
	hasHadReader bool
	leftAt       time.Time // when a reader gave up before the end of its range; zero once there is another

	n       int                 // number of the current chunk
	c       *Chunk              // the current chunk; nil if this fill is not writing it
	full    int                 // length of the current chunk when complete
	discard []byte              // scratch buffer for bytes that the object already has
	pending []chunkAwaitingDisk // to be passed to the disk tier
}

// A chunkAwaitingDisk is a complete chunk that stays pinned until it is passed to the disk tier.
type chunkAwaitingDisk struct {
	n int
	c *Chunk
}

// covers reports whether the fill, or the one for the hole that it leaves, has yet to write the byte at off. o.mu must
// be held.
func (b *Fill) covers(off int64) bool {
	if off < b.From {
		chunk := b.o.meta().Chunk
		return off/chunk == b.pos/chunk && b.pos < b.To
	}
	return b.pos <= off && (b.To < 0 || off < b.To)
}

// Begin attaches the fill to o. The caller must call End.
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

// End detaches the fill and drops its incomplete chunk. An error invalidates the object, unless the missing bytes can
// be fetched later as slices.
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
	case err == nil, errors.Is(err, ErrAbandoned):
	case !o.isSliced(), errors.Is(err, ErrChanged):
		o.invalidate()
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

// releaseChunk unpins the current chunk, and removes it from the object if it is incomplete. o.mu must be held.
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

// Run copies body into the object until EOF, the end of the fill's range, an error or the cancellation of ctx.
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

// checkEOF finishes a fill that has received all expected bytes. For a whole object, it verifies that the body ends
// here.
func (b *Fill) checkEOF(body io.Reader) error {
	if b.Partial {
		return nil
	}
	// The size is known, so an HTTP body must return EOF now.
	if k, err := body.Read(make([]byte, 1)); k > 0 || err != nil && err != io.EOF {
		return fmt.Errorf("body does not end at its Content-Length of %d: %w", b.o.size(), ErrChanged)
	}
	return b.finish()
}

// Reserve allocates the first chunk. If it succeeds, the object may be published to viewers.
func (b *Fill) Reserve(ctx context.Context, demand *proxy.Demand) error {
	b.demand = demand // there are no readers yet
	_, err := b.buffer(ctx)
	b.published = err == nil
	return err
}

// buffer returns the slice into which the next bytes are read. It is empty if the fill needs no more.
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
	case b.isHead:
		return b.c.mem[at : b.To-b.From], nil
	case b.c != nil:
		return b.c.AvailableBuffer(), nil
	case b.Partial:
		return nil, nil // the object already has this chunk, so the slice ends here
	}
	if b.discard == nil {
		b.discard = make([]byte, 32<<10)
	}
	return b.discard[:min(len(b.discard), b.full-at)], nil
}

// minPopulated is the chunk size, in bytes, from which a system call is cheaper than the page faults that it saves.
const minPopulated = 128 << 10

// beginChunk allocates chunk n, unless the object already has it.
func (b *Fill) beginChunk(ctx context.Context, n int, m *BaseMetadata) error {
	o := b.o
	b.n, b.full = n, m.ChunkLen(n)
	if o.hasChunk(n) {
		return nil
	}
	c, err := b.allocChunk(ctx, o.overhead(n))
	if err != nil {
		return err
	}
	if m.Size >= 0 && b.full >= minPopulated {
		populate(c.AvailableBuffer())
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if s := o.slot(n); s.ram == nil {
		s.ram, s.complete, s.isUnread = c, false, true
		s.hole = hole{to: int32(b.pos % m.Chunk)}
		c.Advance(int(s.hole.to))
		o.count(n, true)
		c.Attach()
		b.c = c
		return nil
	}
	c.Unpin()
	return nil
}

// allocChunk allocates the current chunk, and charges extra bytes of overhead to it.
func (b *Fill) allocChunk(ctx context.Context, extra int64) (*Chunk, error) {
	if c := b.o.tiers.RAM.Alloc(b.full, extra, max(b.o.size(), b.pos), ctx.Done()); c != nil {
		return c, nil
	}
	if b.o.isSliced() || !b.published {
		return nil, ErrNoMemory // viewers can fall back to the origin
	}
	return b.reclaimChunk(ctx, extra)
}

// advance commits k bytes that were read into the buffer, and wakes the readers. The caller must pass the result to
// Evict.
func (b *Fill) advance(k int) (evicted []RAMEntry) {
	o := b.o
	o.tiers.Filled.Add(uint64(k))
	o.filled.Add(int64(k))
	o.mu.Lock()
	defer o.mu.Unlock()
	b.pos += int64(k)
	o.notify()
	if b.c == nil {
		return nil
	}
	s := o.slot(b.n)
	if b.isHead {
		s.hole.from += int32(k)
	} else {
		b.c.Advance(k)
	}
	switch {
	case len(b.c.Bytes()) < b.full:
	case s.hole.from == s.hole.to:
		s.hole = hole{}
		return b.complete()
	case !b.isHead:
		b.startHead()
	}
	return nil
}

// complete adds the current chunk to the eviction index and, if the disk admits it, queues it for the disk. o.mu
// must be held.
func (b *Fill) complete() (evicted []RAMEntry) {
	c := b.c
	o := b.o
	evicted = o.addComplete(b.n, c)
	switch {
	case !o.isDurable(b.n):
		c.Unpin()
	case o.isAdmitted(b.n, len(c.Bytes())):
		b.pending = append(b.pending, chunkAwaitingDisk{b.n, c}) // keeps the pin
		o.tiers.Disk.backlog.unwritten.Add(1)
	default:
		o.slot(b.n).isDeclined = true
		c.Unpin()
	}
	b.c = nil
	return evicted
}

// finish handles EOF. It checks the length of the body, or records it if it was unknown.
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
		return nil // the last chunk was full and is already complete
	}
	if b.n < 0 || b.pos == 0 { // an empty body still needs a chunk, so that it can be evicted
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

// flushToDisk passes the pending chunks to the disk tier.
func (b *Fill) flushToDisk() {
	for _, r := range b.pending {
		b.o.tiers.Disk.Write(b.o, r.n, r.c)
	}
	b.pending = b.pending[:0]
}

// TakeFilled returns the bytes that fills have received since the last call. Thus they count for one viewer only, also
// if several share a fill, or if it is a prefetch.
func (o *Object) TakeFilled() int64 {
	if o.filled.Load() == 0 { // hits do not write to memory that they share
		return 0
	}
	return o.filled.Swap(0)
}
