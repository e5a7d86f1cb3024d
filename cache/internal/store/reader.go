package store

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"weir/proxy"
)

// A Reader reads a byte range of an object, which may still be filling. It is not safe for concurrent use.
type Reader struct {
	o    *Object
	from int64 // offset of the first byte
	off  int64 // offset of the next byte; guarded by o.mu
	want int64 // exclusive end of the range; -1 for the end of the object

	// Fetch, if set, replaces CacheCallbacks.ReadPart in the slice fills that this reader starts.
	Fetch SliceFetcher
	// IsWarming makes the tiers keep the chunks that are read, however unpopular they are.
	IsWarming bool

	Follows bool // a fill was running when the reader was opened
	Waited  bool // the reader has had to wait for data
	Fetched bool // the reader has started a slice fill
	loaded  int  // 1 + the number of the chunk that it last loaded from disk; 0 for none
	counted int  // likewise, of the chunk that it last counted a request for

	fetchOffset      int64 // the offset that fetchTries counts slice fills for
	fetchTries       int
	isAwaitingSlices bool // it counts in RAM.awaitingSlices
}

// A Slice is the bytes [From, To) of an object, which a fill needs from the origin.
type Slice struct {
	From, To int64
	Demand   *proxy.Demand
	// Read consumes the bytes. Its context is canceled if the origin stalls.
	Read func(context.Context, io.Reader) error
}

// A SliceFetcher is CacheCallbacks.ReadPart for one object.
type SliceFetcher func(ctx context.Context, s Slice) error

// A ReadResult is the next data from a Reader: either Bytes from a pinned chunk, or N bytes from the current position
// of File. It must be closed.
type ReadResult struct {
	Bytes []byte
	File  *os.File
	N     int64

	Disk  bool // Bytes was just loaded from disk
	chunk *Chunk
}

// Close unpins the chunk or closes the file.
func (p *ReadResult) Close() {
	if p.chunk != nil {
		p.chunk.Unpin()
	}
	if p.File != nil {
		p.File.Close() //nolint:errcheck // read-only
	}
}

func (p *ReadResult) copyTo(w io.Writer) error {
	if p.File != nil {
		_, err := io.CopyN(w, p.File, p.N)
		return err
	}
	_, err := w.Write(p.Bytes)
	return err
}

// CopyTo writes the whole body to w.
func (o *Object) CopyTo(ctx context.Context, w io.Writer) error {
	r := o.NewReader(0, -1)
	defer r.Close()
	return r.copyTo(ctx, w)
}

func (r *Reader) copyTo(ctx context.Context, w io.Writer) error {
	for {
		p, err := r.Next(ctx)
		if err != nil || p.N == 0 {
			return err
		}
		err = p.copyTo(w)
		p.Close()
		if err != nil {
			return err
		}
	}
}

// NewReader returns a reader for the bytes from off up to want, or to the end if want is -1. The reader must be closed.
func (o *Object) NewReader(off, want int64) *Reader {
	r := &Reader{o: o, from: off, off: off, want: want}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.readers.count++; o.readers.count == 1 {
		o.onFirstReader()
	}
	if len(o.fills) > 0 {
		r.Follows = true
		o.follow(r)
	}
	return r
}

// Hold keeps the object readable after Invalidate, until release is called. Unlike a reader, it delays no fill.
func (o *Object) Hold() (release func()) {
	r := o.NewReader(0, 0)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unfollow(r)
	return r.Close
}

// lookAhead bounds the number of chunks that HasGap checks.
const lookAhead = 256

// HasGap is like Object.HasGap, from the reader's position.
func (r *Reader) HasGap(to int64) bool { return r.o.HasGap(r.off, to) }

// HasGap reports whether a sliced object has bytes in the range that are neither stored nor being filled. A to of -1
// means the end of the object. It checks only the first 256 chunks.
func (o *Object) HasGap(from, to int64) bool {
	m := o.meta()
	if !m.Sliced || m.Size < 0 {
		return false
	}
	if to < 0 {
		to = m.Size
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	first := from / m.Chunk
	for n := first; n*m.Chunk < to && n < first+lookAhead; n++ {
		s := o.peek(int(n))
		next := n*m.Chunk + int64(s.readableTo(int(max(from-n*m.Chunk, 0)))) // the first missing byte of this chunk
		here := s.complete || s.disk || s.loading || next >= min(to, (n+1)*m.Chunk)
		if !here && !o.isFilling(next) {
			return true
		}
	}
	return false
}

func (o *Object) follow(r *Reader) {
	if o.readers.followers == nil {
		o.readers.followers = map[*Reader]struct{}{}
	}
	if _, follows := o.readers.followers[r]; !follows {
		o.readers.followers[r] = struct{}{}
		o.notify() // a fill may be waiting for its first follower, or for one that has caught up
	}
}

func (o *Object) unfollow(r *Reader) {
	if o.readers.followers != nil {
		delete(o.readers.followers, r)
		o.notify() // a fill may be waiting for this follower
	}
}

// Close releases the reader. It must be called exactly once.
func (r *Reader) Close() {
	o := r.o
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.readers.count--; o.readers.count == 0 {
		o.readers.idleSince = time.Now()
	}
	r.leaveFills()
	o.unfollow(r)
	o.unpinUnneeded()
	if o.readers.count == 0 && !o.hasData() {
		o.invalidate()
	}
	o.freeIfUnused()
}

// size returns the size of the body, or -1 if it is not known yet.
func (o *Object) size() int64 { return o.meta().Size }

// Next returns the data at the reader's position, waiting for a fill or starting one if necessary. At the end of the
// range it returns a result with N == 0.
func (r *Reader) Next(ctx context.Context) (p ReadResult, err error) { return r.NextOrWait(ctx, nil) }

// NextOrWait is Next, but calls onWait once before it waits, with the object locked. onWait may be nil.
func (r *Reader) NextOrWait(ctx context.Context, onWait func(offset int64)) (p ReadResult, err error) {
	o := r.o
	o.mu.Lock()
	defer o.mu.Unlock()
	for {
		m := o.meta()
		if m.Size >= 0 && r.off >= m.Size || r.want >= 0 && r.off >= r.want {
			return ReadResult{}, nil
		}
		n := int(r.off / m.Chunk)
		s := o.slot(n)
		if p, ok := r.nextInRAM(s.ram, n, m); ok {
			return p, nil
		}
		if s.disk && !s.loading {
			if p, ok := r.nextOnDisk(n, m); ok {
				return p, nil
			}
			continue // the chunk is now in RAM, or was lost
		}
		if !s.loading {
			if err := r.ensureFill(m); err != nil {
				return ReadResult{}, err
			}
		}
		r.Waited = true
		if onWait != nil {
			onWait(r.off)
			onWait = nil
		}
		if err := o.wait(ctx); err != nil {
			return ReadResult{}, err
		}
	}
}

// nextInRAM returns the unread bytes of chunk c, pinned, if there are any. o.mu must be held.
func (r *Reader) nextInRAM(c *Chunk, n int, m *BaseMetadata) (ReadResult, bool) {
	if c == nil {
		return ReadResult{}, false
	}
	from := int(r.off - int64(n)*m.Chunk)
	s := r.o.slot(n)
	to := s.readableTo(from)
	if r.want >= 0 {
		to = int(min(int64(to), r.want-int64(n)*m.Chunk))
	}
	if from >= to {
		return ReadResult{}, false
	}
	c.Pin()
	r.count(s, int64(to-from))
	r.advance(int64(to - from))
	if s.pinned && m.Sliced {
		r.o.setPinned(s, false)
	}
	if s.complete && s.touched != r.o.lastAccess.Load() {
		s.touched = r.o.lastAccess.Load()
		r.o.tiers.RAM.Touch(r.o.indexID(n))
	}
	return ReadResult{chunk: c, Bytes: c.Bytes()[from:to], N: int64(to - from), Disk: r.loaded == n+1}, true
}

// advance moves the reader forward by n bytes, and wakes any fill that is waiting for this reader to catch up. o.mu
// must be held.
func (r *Reader) advance(n int64) {
	r.off += n
	if r.o.readers.paced > 0 {
		r.o.notify()
	}
}

// maxFetchTries bounds the slice fills that a reader starts for the same offset.
const maxFetchTries = 3

// ensureFill makes sure that some fill will deliver the byte at r.off. It prefers a running fill close to that offset,
// then starts a fill for the missing slice, and otherwise relies on a running fill further behind. o.mu must be held.
func (r *Reader) ensureFill(m *BaseMetadata) error {
	o := r.o
	var later bool
	for _, b := range o.fills {
		if !b.covers(r.off) {
			continue
		}
		o.follow(r)
		if !m.Sliced || r.off-b.pos <= m.Chunk { // a reader that is further ahead fetches its own slice
			r.noteWait(b)
			return nil
		}
		later = true
	}
	if r.fetchOffset != r.off {
		r.fetchOffset, r.fetchTries = r.off, 0
	}
	switch {
	case o.err != nil && (!m.Sliced || errors.Is(o.err, ErrChanged) || r.fetchTries >= maxFetchTries ||
		r.fetchTries > 0 && errors.Is(o.err, ErrNoMemory)):
		return o.err
	case m.Sliced && r.fetchTries < maxFetchTries:
		r.fetchTries++
		r.Fetched = true
		b := o.newSlice(r.off, r.sliceEnd(m), r.Fetch)
		if r.IsWarming {
			b.demand = proxy.BackgroundDemand()
		}
		if !b.start(o) {
			return ErrGone
		}
		r.noteWait(b)
		o.follow(r)
		return nil
	case later:
		return nil
	}
	if !m.Sliced { // a crash left only part of the object on disk, and it cannot be completed
		o.invalidate()
	}
	return ErrGone
}

// Detach stops fills from waiting for this reader, and returns the range of uncached bytes at its position. The caller
// fetches that range without the cache, and then calls Skip.
func (r *Reader) Detach() (from, to int64) {
	o, m := r.o, r.o.meta()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unfollow(r)
	if to = r.want; to < 0 {
		to = m.Size
	}
	return r.off, o.gapEnd(int(r.off/m.Chunk), to)
}

// Skip moves the reader to the offset to.
func (r *Reader) Skip(to int64) {
	r.o.mu.Lock()
	defer r.o.mu.Unlock()
	r.off = to
}

// Await blocks until an object of unknown size has need bytes or is complete.
func (o *Object) Await(ctx context.Context, need int64) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for {
		if o.meta().Size >= 0 || slices.ContainsFunc(o.fills, func(b *Fill) bool { return b.pos >= need }) {
			return nil
		}
		if len(o.fills) == 0 {
			return cmp.Or(o.err, ErrGone)
		}
		if err := o.wait(ctx); err != nil {
			return err
		}
	}
}

// PinAll pins all chunks of the object, and appends them to held and their bytes to bufs. It pins nothing and returns
// false unless m is the current metadata, and all chunks are complete in RAM and fit in bufs.
func (o *Object) PinAll(m *BaseMetadata, held []*Chunk, bufs [][]byte) ([]*Chunk, [][]byte, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := m.Chunks()
	if o.invalid || n > cap(bufs) || n > len(o.slots) || o.meta() != m {
		return held, bufs, false
	}
	for i := range n {
		if s := &o.slots[i]; s.n != i || s.ram == nil || !s.complete {
			return held, bufs, false
		}
	}
	second := o.lastAccess.Load()
	for i := range n {
		s := &o.slots[i]
		s.ram.Pin()
		held, bufs = append(held, s.ram), append(bufs, s.ram.Bytes())
		o.countRead(s)
		if s.touched != second {
			s.touched = second
			o.tiers.RAM.Touch(o.indexID(i))
		}
	}
	return held, bufs, true
}

// PinRange is like PinAll for the bytes [from, to), which must be a part of the object and not empty.
func (o *Object) PinRange(m *BaseMetadata, from, to int64, held []*Chunk, bufs [][]byte) ([]*Chunk, [][]byte, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	first, last := int(from/m.Chunk), int((to-1)/m.Chunk)
	isSettled := !o.invalid && o.meta() == m && len(o.fills) == 0 // a fill follows the demand of its Readers
	if !isSettled || last-first >= cap(bufs) {
		return held, bufs, false
	}
	for n := first; n <= last; n++ {
		if s := o.peek(n); s.ram == nil || !s.complete {
			return held, bufs, false
		}
	}
	r := Reader{o: o, from: from, off: from, want: to}
	for n := first; n <= last; n++ {
		p, _ := r.nextInRAM(o.peek(n).ram, n, m)
		held, bufs = append(held, p.chunk), append(bufs, p.Bytes)
	}
	return held, bufs, true
}
