package store

import (
	"cmp"
	"errors"
	"io"
	"os"
)

// maxLoadSize is the largest chunk that a read loads back into RAM. Opening a file costs more than copying this many
// bytes.
const maxLoadSize = 64 << 10

// nextOnDisk returns chunk n as an open file. If the chunk is small or unverified, it loads it into RAM instead and
// returns false, as it does after a read error. o.mu must be held, and is released during I/O.
func (r *Reader) nextOnDisk(n int, m *BaseMetadata) (ReadResult, bool) {
	o := r.o
	p, c, err := r.load(n, m)
	s := o.slot(n)
	switch {
	case err != nil:
		s.disk = false
		o.pinIfNeeded(s)
	case c == nil:
		r.count(s, p.N)
		r.advance(p.N)
		return p, true
	case s.ram == nil: // even if the object is invalid: its readers need the chunk, and the last one frees it
		r.loaded = n + 1
		o.attachLoaded(n, c)
	default:
		c.Unpin()
	}
	return ReadResult{}, false
}

// IsOneFile reports whether m is the current metadata, and a Reader would return the whole body as one file.
func (o *Object) IsOneFile(m *BaseMetadata) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.isOneFile(m)
}

func (o *Object) isOneFile(m *BaseMetadata) bool {
	if o.invalid || o.meta() != m || m.Size <= maxLoadSize || m.Size > m.Chunk {
		return false
	}
	s := o.peek(0)
	return s.disk && s.ram == nil && !s.loading
}

// OpenFile returns the body if IsOneFile, and otherwise or after a read error nil. It waits for the disk, but never for
// a fill. The file is positioned at the body, and must be closed.
func (o *Object) OpenFile(m *BaseMetadata) *os.File {
	r := o.NewReader(0, -1)
	defer r.Close()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.isOneFile(m) {
		return nil
	}
	p, _ := r.nextOnDisk(0, m)
	return p.File
}

// attachLoaded adds a chunk that was read from disk to the object, and unpins it. mu must be held, and is released
// briefly.
func (o *Object) attachLoaded(n int, c *Chunk) {
	o.slot(n).ram = c
	c.Attach()
	evicted := o.addComplete(n, c)
	o.unlocked(func() {
		c.Unpin()
		Evict(evicted)
	})
}

// readFromDisk either opens the file of chunk n at the object offset off, or reads it into a new chunk.
func (o *Object) readFromDisk(n int, off, want int64, m *BaseMetadata) (p ReadResult, c *Chunk, err error) {
	reads := &o.tiers.Disk.reads
	defer reads.End(reads.Begin())
	length := m.ChunkLen(n)
	if length > maxLoadSize {
		if p, err = o.openChunk(n, off, want, m); !errors.Is(err, ErrUnverified) {
			return p, nil, err
		}
	}
	if c, _ = o.tiers.RAM.TryAlloc(length, o.overhead(n), m.Size); c == nil { // no memory: send it from the file
		if err = o.tiers.Disk.Verify(o.id, n); err == nil {
			p, err = o.openChunk(n, off, want, m)
		}
		return p, nil, err
	}
	got, err := o.tiers.Disk.Read(o.id, n, c.AvailableBuffer())
	if err == nil && got != length {
		err = ErrGone
	}
	if err != nil {
		c.Unpin()
		return ReadResult{}, nil, err
	}
	c.Advance(got)
	return ReadResult{}, c, nil
}

// openChunk opens the file of chunk n, positioned at the object offset off.
func (o *Object) openChunk(n int, off, want int64, m *BaseMetadata) (ReadResult, error) {
	f, size, err := o.tiers.Disk.Open(o.id, n)
	if err != nil {
		return ReadResult{}, err
	}
	at := off - int64(n)*m.Chunk
	left := size - at
	if want >= 0 {
		left = min(left, want-off)
	}
	if at > 0 {
		_, err = f.Seek(at, io.SeekCurrent)
	}
	if err == nil && left > 0 {
		return ReadResult{File: f, N: left}, nil
	}
	f.Close() //nolint:errcheck // read-only
	return ReadResult{}, cmp.Or(err, ErrGone)
}

// load reads chunk n from disk while other readers of it wait. o.mu must be held, and is released meanwhile.
func (r *Reader) load(n int, m *BaseMetadata) (p ReadResult, c *Chunk, err error) {
	o, off := r.o, r.off
	o.slot(n).loading = true
	defer func() {
		o.slot(n).loading = false
		o.notify()
	}()
	o.unlocked(func() { p, c, err = o.readFromDisk(n, off, r.want, m) })
	return p, c, err
}
