package store

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Why there is no more of an object.
var (
	ErrChanged   = errors.New("the object has changed at the origin")
	ErrGone      = errors.New("the object is no longer there")
	ErrAbandoned = errors.New("nobody reads it any more")
)

// An Object is bytes in chunks, each of which is in RAM, on disk, on its way, or missing. Whoever embeds one
// describes it. It must be set up by Init.
type Object struct {
	tiers      *Tiers
	info       ObjectInfo
	id         uint64
	hash       uint64       // of what it is: chunks keep their place in the index' memory
	lastAccess atomic.Int64 // when it was last asked for, in seconds of the Unix epoch
	unloaded   atomic.Bool  // only a note is kept of it, see Lull

	mu      sync.Mutex
	slots   []chunkSlot // sorted by chunk number; sparse, so that its size does not depend on the size of the object
	fills   []*Fill     // running
	readers readerSet
	pinned  int           // slots that are
	invalid bool          // not to be found any more; chunks go with the last reader
	err     error         // why there is no more to come
	gzip    *gzipVariant  // all of it, compressed, if somebody wanted that
	wake    chan struct{} // closed when something has happened; nil if nobody waits
}

// An audience is who reads an object. The object's mu guards it.
type readerSet struct {
	count     int                  // all of them
	followers map[*Reader]struct{} // those who read while a body runs
	paced     bool                 // a body waits for them
	idleSince time.Time            // when the last one went, or the object came to be
}

// A slot is where a chunk of an object is.
type chunkSlot struct {
	n        int // chunk number
	ram      *Chunk
	disk     bool
	complete bool  // ram has all of it
	pinned   bool  // ram is held for who is going to read it
	loading  bool  // from disk to RAM
	touched  int64 // the second in which the index was last told that it is in use
}

// Init sets an object up. name is the same whenever the same thing comes, and of nothing else.
func (o *Object) Init(t *Tiers, info ObjectInfo, name string) {
	m := info.Record().Stored()
	o.tiers, o.info, o.id, o.readers.idleSince = t, info, m.ID, m.Answered
	o.hash = xxhash.Sum64String(name)
}

// Record implements Owner.
func (o *Object) Record() Record { return o.info.Record() }

func (o *Object) meta() *Meta { return o.info.Record().Stored() }

// item is the id of a chunk in an index.
func (o *Object) indexID(n int) uint64 { return o.hash + uint64(n)*0x9e3779b97f4a7c15 }

// overhead is what an object costs besides its bytes; its first chunk pays.
func (o *Object) overhead(n int) int64 {
	if n > 0 {
		return 128
	}
	return o.info.Weight()
}

// search returns the index in slots at which chunk n is or would be. mu must be held.
func (o *Object) search(n int) (i int, ok bool) {
	if n < len(o.slots) && o.slots[n].n == n {
		return n, true
	}
	return slices.BinarySearchFunc(o.slots, n, func(s chunkSlot, n int) int { return cmp.Compare(s.n, n) })
}

// peek returns a copy of the slot of chunk n, which is empty if there is none. mu must be held.
func (o *Object) peek(n int) chunkSlot {
	if i, ok := o.search(n); ok {
		return o.slots[i]
	}
	return chunkSlot{}
}

// slot returns the slot of chunk n, adding it if necessary. The pointer is valid until the next call. mu must be held.
func (o *Object) slot(n int) *chunkSlot {
	i, ok := o.search(n)
	if !ok {
		if len(o.slots) == cap(o.slots) {
			o.slots = slices.DeleteFunc(o.slots, chunkSlot.isEmpty)
			i, _ = o.search(n)
		}
		o.slots = slices.Insert(o.slots, i, chunkSlot{n: n})
	}
	return &o.slots[i]
}

// notify wakes all who wait. mu is held.
func (o *Object) notify() {
	if o.wake != nil {
		close(o.wake)
		o.wake = nil
	}
}

// wait gives up mu until something has happened.
func (o *Object) wait(ctx context.Context) error {
	if o.wake == nil {
		o.wake = make(chan struct{})
	}
	wake := o.wake
	o.mu.Unlock()
	defer o.mu.Lock()
	select {
	case <-wake:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// completed takes over a chunk that has been filled. Its body keeps its hold.
// mu is held; what it returns is evicted after.
func (o *Object) addComplete(n int, c *Chunk) (evicted []RAMEntry) {
	s := o.slot(n)
	s.complete = true
	o.tiers.RAM.Shrink(c, o.overhead(n))
	o.pinIfNeeded(s)
	if o.invalid {
		return nil
	}
	evicted = o.tiers.RAM.Add(o.indexID(n), o, n, c)
	// A viewer who asked before it came has used it now, however late they read it: one slow viewer makes nothing popular.
	if s.touched = o.lastAccess.Load(); s.touched != 0 {
		o.tiers.RAM.Touch(o.indexID(n))
	}
	return evicted
}

// Evicted implements Owner.
func (o *Object) Evicted(n int, c *Chunk) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.peek(n).ram != c {
		return
	}
	m := o.meta()
	s := o.slot(n)
	if s.disk || m.Sliced {
		o.dropGzip()
		o.vacate(s)
		if !o.hasData() {
			o.invalidate()
		}
		return
	}
	o.invalidate() // what cannot be fetched piece by piece goes as a whole
}

// Unwritten implements Owner.
func (o *Object) Unwritten(n int) (c *Chunk, wanted bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.invalid || o.peek(n).disk {
		return nil, false
	}
	if s := o.peek(n); s.ram != nil && s.complete {
		s.ram.Pin()
		return s.ram, true
	}
	return nil, true
}

// Written implements Owner.
func (o *Object) Written(n int, ok bool) (wanted bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !ok {
		return !o.invalid
	}
	if o.invalid && o.readers.count == 0 && len(o.fills) == 0 {
		o.tiers.Disk.Remove(o.id, n)
		return false
	}
	s := o.slot(n)
	s.disk = true
	o.setPinned(s, false) // it can be read from there
	return true
}

// Lost tells that a chunk has gone from the disk.
func (o *Object) Lost(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.slots) == 0 {
		return
	}
	s := o.slot(n)
	s.disk = false
	o.pinIfNeeded(s)
	if s.ram == nil && !o.meta().Sliced || !o.hasData() {
		o.invalidate()
	}
}

// anything reports whether anything of the object is there, or coming. mu is held.
func (o *Object) hasData() bool {
	if len(o.fills) > 0 || o.readers.count > 0 && o.meta().Sliced {
		return true
	}
	for _, s := range o.slots {
		if s.ram != nil || s.disk || s.loading {
			return true
		}
	}
	return false
}

// Kill makes the object one that is not found any more. Who reads it may finish.
func (o *Object) Invalidate() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.invalidate()
}

// die is Kill with mu held. Lock order: object, then its home and indexes.
func (o *Object) invalidate() {
	if o.invalid {
		return
	}
	o.invalid = true
	o.tiers.Home.Forget(o.info)
	for _, s := range o.slots {
		if s.ram != nil && s.complete {
			o.tiers.RAM.Remove(o.indexID(s.n), s.ram)
		}
	}
	if m := o.meta(); m.Sliced && o.tiers.IsOversized(m.Size) {
		o.dropBefore(m.Size) // too much to be kept for its readers, who can have it fetched again
	}
	o.freeIfUnused()
}

// bury frees what a dead object has, once nobody reads or fills it. mu is held.
func (o *Object) freeIfUnused() {
	if !o.invalid || o.readers.count > 0 || len(o.fills) > 0 {
		return
	}
	o.dropGzip()
	var onDisk []int
	for n := range o.slots {
		s := &o.slots[n]
		if s.ram != nil {
			o.vacate(s)
		}
		if s.disk {
			onDisk = append(onDisk, s.n)
		}
	}
	o.slots = nil
	if len(onDisk) > 0 {
		o.tiers.Disk.Remove(o.id, onDisk...)
	}
}

// IsDead reports whether the object is not to be found any more.
func (o *Object) IsInvalid() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.invalid
}

// Abandon frees what is in RAM; what is on disk stays. It is for the end.
func (o *Object) ReleaseRAM() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for n := range o.slots {
		o.slots[n].disk = false // or it would be removed
	}
	o.invalidate()
}

// OnDisk tells that the disk has a chunk.
func (o *Object) MarkOnDisk(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.slot(n).disk = true
}

// Use notes that the object is asked for. It reports whether that is the first time in this second.
func (o *Object) Touch(now time.Time) bool { return o.lastAccess.Swap(now.Unix()) != now.Unix() }

// A Usage is what an object has of the tiers.
type Usage struct {
	Memory, Disk int64 // bytes
	Filling      bool  // more is on its way
	Readers      int
}

// Usage returns what the object has now.
func (o *Object) Usage() Usage {
	m := o.meta()
	o.mu.Lock()
	defer o.mu.Unlock()
	u := Usage{Filling: len(o.fills) > 0, Readers: o.readers.count}
	for _, slot := range o.slots {
		if slot.ram != nil {
			u.Memory += int64(len(slot.ram.Bytes()))
		}
		if slot.disk {
			u.Disk += int64(m.ChunkLen(slot.n))
		}
	}
	return u
}

// unlocked calls f with mu released. It reacquires mu even if f panics, because callers unlock with defer.
func (o *Object) unlocked(f func()) {
	o.mu.Unlock()
	defer o.mu.Lock()
	f()
}

// hasChunk reports whether chunk n is in RAM or on disk.
func (o *Object) hasChunk(n int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.peek(n).isEmpty()
}

func (s chunkSlot) isEmpty() bool { return s.ram == nil && !s.disk && !s.loading }
