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

	"weir/cache/internal/store/popularity"
	"weir/proxy"
)

// Errors that end the reading or filling of an object.
var (
	ErrChanged   = errors.New("the object has changed at the origin")
	ErrGone      = errors.New("the object is no longer cached")
	ErrAbandoned = errors.New("the fill has no readers left")
)

// An Object is a cached body, split into chunks that are each in RAM, on disk, being filled or missing. It is meant to
// be embedded in a type that implements MetadataProvider, and must be initialized with Init.
type Object struct {
	tiers      *Tiers
	info       MetadataProvider
	id         uint64
	hash       uint64 // of the name; stable across refetches, so that 2Q recognizes the chunks
	keyHash    uint64
	traits     popularity.Traits
	lastAccess atomic.Int64 // Unix seconds
	filled     atomic.Int64 // see TakeFilled
	unloaded   atomic.Bool  // replaced by a stub; see Unload

	mu sync.Mutex
	// sorted by chunk number; sparse, so that its size does not depend on the size of the object
	slots   []chunkLocation
	fills   []*Fill // running
	readers readerSet
	pinned  int           // number of slots with pinned set
	invalid bool          // removed from lookups; the chunks are freed after the last reader and fill
	err     error         // the result of the last fill
	gzip    *gzipVariant  // nil until Gzipped is called
	wake    chan struct{} // closed on any change; nil without waiters
}

// A readerSet tracks the readers of an object. It is guarded by Object.mu.
type readerSet struct {
	count     int                  // open readers
	followers map[*Reader]struct{} // the readers of a running fill, which can pace it
	paced     int                  // fills that are waiting for the followers
	idleSince time.Time            // when the last reader closed, or the object was created
}

// A chunkLocation records where one chunk of an object is stored.
type chunkLocation struct {
	n        int // chunk number
	ram      *Chunk
	disk     bool
	complete bool  // ram holds the whole chunk
	pinned   bool  // ram is pinned for readers that have not reached it
	loading  bool  // being read from disk
	touched  int64 // Unix second of the last access reported to the eviction index

	hole       hole  // of ram, while it is being filled
	readTo     int32 // offset in the chunk at which the last read ended
	isUnread   bool  // no reader has reached the chunk since its fill
	isDeclined bool  // ram is complete, and the disk has not admitted it
}

// Init initializes o. name identifies the content, and must stay the same when the object is fetched again.
func (o *Object) Init(t *Tiers, info MetadataProvider, name string) {
	m := info.Record().Stored()
	o.tiers, o.info, o.id, o.readers.idleSince = t, info, m.ID, m.Answered
	o.hash = xxhash.Sum64String(name)
	o.keyHash, o.traits = xxhash.Sum64String(m.Key), info.Record().Traits()
}

// Record implements ChunkOwner.
func (o *Object) Record() MetadataRecord { return o.info.Record() }

func (o *Object) meta() *BaseMetadata { return o.info.Record().Stored() }

// indexID returns the ID of chunk n in the RAM tier's eviction index.
func (o *Object) indexID(n int) uint64 { return o.hash + uint64(n)*0x9e3779b97f4a7c15 }

// overhead returns the bookkeeping bytes that are charged to chunk n. The first chunk is charged for the object's
// metadata.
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
	return slices.BinarySearchFunc(o.slots, n, func(s chunkLocation, n int) int { return cmp.Compare(s.n, n) })
}

// peek returns a copy of the slot of chunk n, which is empty if there is none. mu must be held.
func (o *Object) peek(n int) chunkLocation {
	if i, ok := o.search(n); ok {
		return o.slots[i]
	}
	return chunkLocation{}
}

// slot returns the slot of chunk n, adding it if necessary. The pointer is valid until the next call. mu must be held.
func (o *Object) slot(n int) *chunkLocation {
	i, ok := o.search(n)
	if !ok {
		if len(o.slots) == cap(o.slots) {
			o.slots = slices.DeleteFunc(o.slots, chunkLocation.isEmpty)
			i, _ = o.search(n)
		}
		o.slots = slices.Insert(o.slots, i, chunkLocation{n: n})
	}
	return &o.slots[i]
}

// notify wakes all goroutines blocked in wait. mu must be held.
func (o *Object) notify() {
	if o.wake != nil {
		close(o.wake)
		o.wake = nil
	}
}

// wait releases mu until the object changes or ctx is done, and then reacquires it.
func (o *Object) wait(ctx context.Context) error {
	if o.wake == nil {
		o.wake = make(chan struct{})
	}
	wake := o.wake
	o.mu.Unlock()
	defer o.mu.Lock()
	if !proxy.Wait(ctx, wake) {
		return ctx.Err()
	}
	return nil
}

// addComplete marks chunk n complete and adds it to the eviction index. The caller keeps its pin. mu must be held, and
// the result passed to Evict after releasing it.
func (o *Object) addComplete(n int, c *Chunk) (evicted []RAMEntry) {
	s := o.slot(n)
	s.complete = true
	o.tiers.RAM.Shrink(c, o.overhead(n))
	o.pinIfNeeded(s)
	if o.invalid {
		return nil
	}
	c.key = o.popularityKey(n)
	o.protect(s)
	evicted = o.tiers.RAM.Add(o.indexID(n), o, n, c)
	// Count the request that caused the fill now. If it were counted when a slow viewer reads the chunk, 2Q would
	// promote it.
	if s.touched = o.lastAccess.Load(); s.touched != 0 {
		o.tiers.RAM.Touch(o.indexID(n))
	}
	return evicted
}

// Evicted implements ChunkOwner.
func (o *Object) Evicted(n int, c *Chunk) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.peek(n).ram != c {
		return
	}
	m := o.meta()
	s := o.slot(n)
	if s.isDeclined && s.isUnread && o.isDurable(n) {
		o.spill(s)
		return
	}
	if s.disk || m.Sliced {
		o.dropGzip()
		o.vacate(s)
		if !o.hasData() {
			o.invalidate()
		}
		return
	}
	o.invalidate() // the chunk cannot be refetched, so the rest is useless
}

// isDurable reports whether chunk n may be written to disk. mu must be held.
func (o *Object) isDurable(n int) bool {
	if o.tiers.Disk == nil || o.invalid {
		return false
	}
	return n <= maxDiskChunk && o.info.Durable()
}

// Unwritten implements ChunkOwner.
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

// Written implements ChunkOwner.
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
	o.setPinned(s, false) // readers can use the file now
	return true
}

// Lost records that chunk n is no longer on disk.
func (o *Object) Lost(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.slots) == 0 {
		return
	}
	s := o.slot(n)
	s.disk = false
	s.isDeclined = s.complete && o.tiers.Disk.estimate != nil
	o.pinIfNeeded(s)
	if s.ram == nil && !o.meta().Sliced || !o.hasData() {
		o.invalidate()
	}
}

// hasData reports whether any part of the object is stored or can still arrive. mu must be held.
func (o *Object) hasData() bool {
	if len(o.fills) > 0 || o.readers.count > 0 && o.meta().Sliced {
		return true
	}
	return slices.ContainsFunc(o.slots, func(s chunkLocation) bool { return !s.isEmpty() })
}

// Invalidate removes the object from lookups. Current readers can finish.
func (o *Object) Invalidate() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.invalidate()
}

// invalidate is Invalidate with mu held. The object's lock is acquired before those of the backend and the indexes.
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
		o.dropBefore(m.Size) // too large to keep for its readers, which can refetch it
	}
	o.freeIfUnused()
}

// freeIfUnused frees the chunks and files of an invalid object once it has no readers and no fills. mu must be held.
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

// IsInvalid reports whether the object has been removed from lookups.
func (o *Object) IsInvalid() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.invalid
}

// ReleaseRAM invalidates the object but keeps its files. It is used at shutdown.
func (o *Object) ReleaseRAM() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for n := range o.slots {
		o.slots[n].disk = false // keeps freeIfUnused from deleting the file
	}
	o.invalidate()
}

// MarkOnDisk records that chunk n is on disk.
func (o *Object) MarkOnDisk(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.slot(n).disk = true
}

// Touch records a request for the object, and reports whether it is the first in this second.
func (o *Object) Touch(now time.Time) bool { return o.lastAccess.Swap(now.Unix()) != now.Unix() }

// ObjectFootprint describes how much of an object is stored in each tier.
type ObjectFootprint struct {
	Memory, Disk int64 // bytes
	Filling      bool  // a fill is running
	Readers      int
}

// Usage returns the object's current usage.
func (o *Object) Usage() ObjectFootprint {
	m := o.meta()
	o.mu.Lock()
	defer o.mu.Unlock()
	u := ObjectFootprint{Filling: len(o.fills) > 0, Readers: o.readers.count}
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

func (s chunkLocation) isEmpty() bool { return s.ram == nil && !s.disk && !s.loading }
