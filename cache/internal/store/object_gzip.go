package store

import (
	"bytes"
	"context"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"
)

// A gzipVariant is the compressed copy of an object, finished or in progress.
type gzipVariant struct {
	done    chan struct{}
	c       *Chunk    // nil while in progress or after a failure; guarded by Object.mu
	retryAt time.Time // when to retry after a failure; guarded by Object.mu
}

// gzipRetryDelay is how long an object is served uncompressed after there was no memory for its gzip variant. Each
// attempt costs milliseconds of CPU time.
const gzipRetryDelay = 10 * time.Second

// Gzipped returns the whole object as one gzip-compressed, pinned chunk, or nil if that is not possible now. Concurrent
// callers share one compression, which ctx can cancel.
func (o *Object) Gzipped(ctx context.Context) *Chunk {
	o.mu.Lock()
	p, first := o.gzip, false
	if p == nil || !p.retryAt.IsZero() && time.Now().After(p.retryAt) {
		p, first = &gzipVariant{done: make(chan struct{})}, true
		o.gzip = p
	}
	o.mu.Unlock()
	if first {
		o.buildGzip(ctx, p)
	}
	<-p.done // takes a few milliseconds
	o.mu.Lock()
	defer o.mu.Unlock()
	if p.c != nil && first { // the reads of the compression have been counted
		p.c.Pin()
		return p.c
	}
	return o.pinGzip(p)
}

// ReadyGzipped is like Gzipped, but neither starts a compression nor waits for one.
func (o *Object) ReadyGzipped() *Chunk {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.pinGzip(o.gzip)
}

// pinGzip pins and returns the chunk of p, if there is one, and counts a read of the object. mu must be held.
func (o *Object) pinGzip(p *gzipVariant) *Chunk {
	if p == nil || p.c == nil {
		return nil
	}
	p.c.Pin()
	for i := range o.slots {
		o.countRead(&o.slots[i])
	}
	return p.c
}

// buildGzip compresses the object into p, or sets the time for a retry.
func (o *Object) buildGzip(ctx context.Context, p *gzipVariant) {
	defer close(p.done)
	r := o.NewReader(0, -1)
	defer r.Close() // the reader keeps the object from being freed meanwhile
	c := o.compress(ctx, r)
	o.mu.Lock()
	defer o.mu.Unlock()
	if p.c = c; c == nil {
		p.retryAt = time.Now().Add(gzipRetryDelay)
	}
}

// gzipWriters holds *gzip.Writer, of which each has 800 KiB of tables. They compress a long manifest in a quarter of
// the time of the standard library's default level. A playlist gets up to 4% longer, and an MPD up to a quarter.
var gzipWriters = sync.Pool{New: func() any {
	z, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // fails only for an invalid level
	return z
}}

// compress compresses the bytes of r into a new chunk. It returns nil on a read error, or if no chunk is available
// without waiting.
func (o *Object) compress(ctx context.Context, r *Reader) *Chunk {
	var b bytes.Buffer
	z := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(z)
	z.Reset(&b)
	if r.copyTo(ctx, z) != nil || z.Close() != nil || int64(b.Len()) > max(o.tiers.Slice, MinChunk) {
		return nil
	}
	c, _ := o.tiers.RAM.TryAlloc(b.Len(), 0, 0)
	if c != nil {
		c.Advance(copy(c.AvailableBuffer(), b.Bytes()))
		c.Attach()
		c.Unpin()
	}
	return c
}

// dropGzip frees the gzip variant. mu must be held.
func (o *Object) dropGzip() {
	if p := o.gzip; p != nil && p.c != nil {
		p.c.Detach()
		p.c, o.gzip = nil, nil
	}
}
