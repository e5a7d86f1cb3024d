package store

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"time"
)

// A packing is an object's bytes, compressed, or on the way to that.
type gzipVariant struct {
	done    chan struct{}
	c       *Chunk    // nil: there was no room, or it is not done; guarded by the object's mu
	retryAt time.Time // when it is tried once more, if there was no room; likewise
}

// packAgain is how long viewers get the text after there was no room for less. Each try costs milliseconds of a processor.
const gzipRetryDelay = 10 * time.Second

// Packed returns a whole object, compressed once for everybody, and held; nil if that
// is not possible now. The work ends with ctx.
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
	<-p.done // a few milliseconds
	o.mu.Lock()
	defer o.mu.Unlock()
	if p.c != nil {
		p.c.Pin()
	}
	return p.c
}

// pack compresses an object. If it fails viewers get the text for a while.
func (o *Object) buildGzip(ctx context.Context, p *gzipVariant) {
	defer close(p.done)
	r := o.NewReader(0, -1)
	defer r.Close() // the object is not buried before
	c := o.compress(ctx, r)
	o.mu.Lock()
	defer o.mu.Unlock()
	if p.c = c; c == nil {
		p.retryAt = time.Now().Add(gzipRetryDelay)
	}
}

// compressed reads an object and compresses it into a chunk, if there is room at once.
func (o *Object) compress(ctx context.Context, r *Reader) *Chunk {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	for {
		p, err := r.Next(ctx)
		if err != nil {
			return nil
		}
		if p.N == 0 {
			break
		}
		err = p.copyTo(z)
		p.Close()
		if err != nil {
			return nil
		}
	}
	if z.Close() != nil || int64(b.Len()) > max(o.tiers.Slice, MinChunk) {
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

func (p *ReadResult) copyTo(w io.Writer) error {
	if p.File != nil {
		_, err := io.CopyN(w, p.File, p.N)
		return err
	}
	_, err := w.Write(p.Bytes)
	return err
}

// unpack drops what is compressed. mu is held.
func (o *Object) dropGzip() {
	if p := o.gzip; p != nil && p.c != nil {
		p.c.Detach()
		p.c, o.gzip = nil, nil
	}
}
