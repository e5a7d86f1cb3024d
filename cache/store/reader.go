package store

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"
)

// A Reader reads an object from somewhere on, while it may still be growing. It
// is used by one goroutine.
type Reader struct {
	o    *Object
	off  int64 // of the next byte; guarded by o.mu
	want int64 // one behind the last byte that is wanted; -1: all there is

	Follows bool // more was on its way when it began
	Waited  bool // what it wanted was not there at once
	Fetched bool // it had a slice fetched
	loaded  int  // one more than the chunk that it had read from disk into RAM; 0: none

	fetchOffset int64 // where it had a slice fetched, and how often
	fetchTries  int
}

// A Piece is what a reader gets: bytes of a chunk that is held, or a file of
// which n bytes are to be sent. It must be closed.
type ReadResult struct {
	Bytes []byte
	File  *os.File
	N     int64

	Disk  bool // it was on disk a moment ago
	chunk *Chunk
}

// Close gives back what the piece holds.
func (p *ReadResult) Close() {
	if p.chunk != nil {
		p.chunk.Unpin()
	}
	if p.File != nil {
		p.File.Close() //nolint:errcheck // only read from
	}
}

// Read begins to read from off to want, or to the end if want is -1. The reader
// must be closed.
func (o *Object) NewReader(off, want int64) *Reader {
	r := &Reader{o: o, off: off, want: want}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.readers.count++; o.readers.count == 1 {
		o.onFirstReader()
	}
	if len(o.fills) > 0 {
		r.Follows = true
		o.follow(r)
		o.notify() // a body may wait for its first follower
	}
	return r
}

// lookAhead bounds how many chunks are looked at before an answer begins.
const lookAhead = 256

// Lacks reports whether a part of an object that is fetched in slices is neither here nor
// on its way, from the reader to to (-1: its end).
func (r *Reader) HasGap(to int64) bool { return r.o.HasGap(r.off, to) }

// Lacks is that of a reader at from.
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
		next := max(from, n*m.Chunk) // that is not here
		if s.ram != nil {
			next = max(next, n*m.Chunk+int64(len(s.ram.Bytes())))
		}
		here := s.complete || s.disk || s.loading || next >= min(to, (n+1)*m.Chunk)
		if !here && !slices.ContainsFunc(o.fills, func(b *Fill) bool { return b.covers(next) }) {
			return true
		}
	}
	return false
}

func (o *Object) follow(r *Reader) {
	if o.readers.followers == nil {
		o.readers.followers = map[*Reader]struct{}{}
	}
	o.readers.followers[r] = struct{}{}
}

func (o *Object) unfollow(r *Reader) {
	if o.readers.followers != nil {
		delete(o.readers.followers, r)
		o.notify() // a body may wait for its slowest, or its last, follower
	}
}

// Close must be called once.
func (r *Reader) Close() {
	o := r.o
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.readers.count--; o.readers.count == 0 {
		o.readers.idleSince = time.Now()
	}
	o.unfollow(r)
	o.unpinUnneeded()
	if o.readers.count == 0 && !o.hasData() {
		o.invalidate()
	}
	o.freeIfUnused()
}

// size is the size of the object, -1 if it is not known yet.
func (o *Object) size() int64 { return o.meta().Size }

// Next returns what is there at the reader's offset; it waits for it, or has it
// fetched. The end is a piece without bytes. Errors are visible to the viewer: the
// answer is cut.
func (r *Reader) Next(ctx context.Context) (p ReadResult, err error) {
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
			continue // it was loaded, or is not there
		}
		if !s.loading {
			if err := r.ensureFill(n, m); err != nil {
				return ReadResult{}, err
			}
		}
		r.Waited = true
		if err := o.wait(ctx); err != nil {
			return ReadResult{}, err
		}
	}
}

// inRAM returns what a chunk has. o.mu is held.
func (r *Reader) nextInRAM(c *Chunk, n int, m *Meta) (ReadResult, bool) {
	if c == nil {
		return ReadResult{}, false
	}
	from := int(r.off - int64(n)*m.Chunk)
	to := len(c.Bytes())
	if r.want >= 0 {
		to = int(min(int64(to), r.want-int64(n)*m.Chunk))
	}
	if from >= to {
		return ReadResult{}, false
	}
	c.Pin()
	r.advance(int64(to - from))
	s := r.o.slot(n)
	if s.pinned && m.Sliced {
		r.o.setPinned(s, false)
	}
	if s.complete && s.touched != r.o.lastAccess.Load() {
		s.touched = r.o.lastAccess.Load()
		r.o.tiers.RAM.Touch(r.o.indexID(n))
	}
	return ReadResult{chunk: c, Bytes: c.Bytes()[from:to], N: int64(to - from), Disk: r.loaded == n+1}, true
}

// moved notes that the reader has got further. o.mu is held.
func (r *Reader) advance(n int64) {
	r.off += n
	if r.o.readers.paced {
		r.o.notify()
	}
}

// near is how far a body may be behind a reader's offset for the reader to wait
// for it, rather than to ask for a slice of its own.
func (m *Meta) nearDistance() int64 { return m.Chunk }

// tries bounds how often one reader has the same bytes fetched.
const maxFetchTries = 3

// need sees to it that the byte at r.off comes: by a body that is near, by a slice
// of its own, or by a body that gets there in the end. o.mu is held.
func (r *Reader) ensureFill(n int, m *Meta) error {
	o := r.o
	var later bool
	for _, b := range o.fills {
		if !b.covers(r.off) {
			continue
		}
		o.follow(r)
		if !m.Sliced || r.off-b.pos <= m.nearDistance() {
			return nil
		}
		later = true
	}
	if r.fetchOffset != r.off {
		r.fetchOffset, r.fetchTries = r.off, 0
	}
	switch {
	case o.err != nil && (!m.Sliced || errors.Is(o.err, ErrChanged) || r.fetchTries >= maxFetchTries || r.fetchTries > 0 && errors.Is(o.err, ErrNoMemory)):
		return o.err
	case m.Sliced && r.fetchTries < maxFetchTries:
		r.fetchTries++
		r.Fetched = true
		if !o.startSlice(n, r.want) {
			return ErrGone
		}
		o.follow(r)
		return nil
	case later:
		return nil
	}
	if !m.Sliced { // after a crash the disk may have a part of it, and it cannot be completed
		o.invalidate()
	}
	return ErrGone
}

// Leave says that the reader needs nothing of the object for now. It returns what they lack.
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

// Skip goes on behind what the reader has got elsewhere.
func (r *Reader) Skip(to int64) {
	r.o.mu.Lock()
	defer r.o.mu.Unlock()
	r.off = to
}

// Await waits until a growing object has so many bytes, or has ended.
func (o *Object) Await(ctx context.Context, need int64) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for {
		if o.meta().Size >= 0 || o.hasReached(need) {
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

// has reports whether a growing object has got that far. mu is held.
func (o *Object) hasReached(need int64) bool {
	for _, b := range o.fills {
		if b.pos >= need {
			return true
		}
	}
	return false
}

// HoldAll appends all chunks of an object to held, which are to be dropped, and their bytes to bufs. It is false, and
// nothing is held, if m is not its newest record, or they are not all in RAM and whole.
func (o *Object) PinAll(m *Meta, held []*Chunk, bufs [][]byte) ([]*Chunk, [][]byte, bool) {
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
		if s.touched != second {
			s.touched = second
			o.tiers.RAM.Touch(o.indexID(i))
		}
	}
	return held, bufs, true
}
