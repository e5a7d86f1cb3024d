package store

import (
	"errors"
	"math"
	"sync/atomic"
	"time"
)

// A Chunk is a piece of an object in RAM. It grows while it is filled: what is
// below have never changes. Its block goes back when nobody holds it any more,
// for a socket may still be reading from it after it was evicted.
type Chunk struct {
	ram    *RAM
	mem    []byte       // what is there is mem[:have]
	length int          // guarded by the object's mu
	weight int64        // what of it is counted
	refs   atomic.Int32 // all who read or write it, and kept if an object keeps it
}

// kept is what an object counts for in a chunk's refs: more than there are viewers.
const attachedRef = 1 << 24

// Hold is for whoever reads or writes the block: it stays until they drop it. The caller
// has the object's mu, and found c in a slot.
func (c *Chunk) Pin() {
	if c.refs.Add(1)%attachedRef == 1 {
		c.ram.pinned.Add(c.weight)
	}
}

// HoldAhead is Hold for readers that are still to come to the chunk. The store makes
// fills go slower where much waits for its readers (Tight).
func (c *Chunk) PinAhead() {
	c.Pin()
	c.ram.pinnedAhead.Add(c.weight)
}

// DropAhead gives back a hold of HoldAhead.
func (c *Chunk) UnpinAhead() {
	c.ram.pinnedAhead.Add(-c.weight)
	c.Unpin()
}

// Drop gives a hold back.
func (c *Chunk) Unpin() {
	n := c.refs.Add(-1)
	if n < 0 || n%attachedRef == attachedRef-1 {
		panic("BUG: a chunk dropped twice")
	}
	if n%attachedRef == 0 {
		c.ram.pinned.Add(-c.weight)
	}
	if n == 0 {
		c.ram.release(c)
	}
}

// Keep is for the object: a chunk that is only kept may be evicted.
func (c *Chunk) Attach() { c.refs.Add(attachedRef) }

// Leave takes the chunk from its object.
func (c *Chunk) Detach() {
	if c.refs.Add(-attachedRef) == 0 {
		c.ram.release(c)
	}
}

// inUse reports whether somebody reads or writes a chunk: to evict it would free nothing.
func isPinned(it RAMEntry) bool { return it.chunk.refs.Load()%attachedRef != 0 }

// Bytes are what is there. The owner's lock guards how many they are.
func (c *Chunk) Bytes() []byte { return c.mem[:c.length] }

// Free is where the next bytes go; whoever has written them there says so with Grew.
func (c *Chunk) AvailableBuffer() []byte { return c.mem[c.length:] }

// Grew tells that there are n bytes more. The caller has the owner's lock.
func (c *Chunk) Advance(n int) { c.length += n }

// An Item is what the RAM's index knows of a chunk.
type RAMEntry struct {
	owner ChunkOwner
	n     int
	chunk *Chunk
}

// An Owner is what chunks belong to: an object. No lock of the store is held when it is called.
type ChunkOwner interface {
	// Record is the newest one.
	Record() Record
	// Evicted tells that chunk n has to leave the RAM.
	Evicted(n int, c *Chunk)
	// Written tells whether chunk n is on the disk now, and returns whether it is wanted there.
	Written(n int, ok bool) (wanted bool)
	// Unwritten returns chunk n, held, if it is to be written to the disk; nil if RAM does not have it any more.
	// It is not wanted if the disk has it, or the object has gone.
	Unwritten(n int) (c *Chunk, wanted bool)
}

// RAM is the tier of chunks. All blocks, those being filled and those that are
// only held by slow viewers too, count against the limit.
type RAM struct {
	limit       int64
	mem         *blockAllocator
	index       *evictionIndex[RAMEntry]
	used        atomic.Int64  // bytes of blocks, in pages, and what objects cost besides
	pinned      atomic.Int64  // those of them that cannot go, since somebody reads or writes them
	pinnedAhead atomic.Int64  // those of held that wait for their readers
	yielded     atomic.Int64  // what of the limit others have, see budget
	freed       chan struct{} // somebody has given back a block; holds one

	Patience time.Duration // how long a body waits for memory that viewers hold; 1s
}

// slack is what the limit may be exceeded by while everything is in use.
func (r *RAM) slack() int64 { return r.limit / 64 }

// NewRAM returns a tier of limit bytes, for chunks of up to largest, of the policy "2q" or "lru". It must be closed.
func NewRAM(limit, largest int64, policy string) (*RAM, error) {
	mem, err := newBlockAllocator(limit, largest)
	if err != nil {
		return nil, err
	}
	r := &RAM{limit: limit, mem: mem, index: newIndex[RAMEntry](policy, limit, largest), freed: make(chan struct{}, 1), Patience: time.Second}
	r.index.setBusyFunc(isPinned)
	return r, nil
}

// Limit is how many bytes the tier may have.
func (r *RAM) Limit() int64 { return r.limit }

// Used is how many it has.
func (r *RAM) Used() int64 { return r.used.Load() }

// Tight reports whether an eighth of the RAM waits for its readers: then each body is only a chunk
// ahead of them.
func (r *RAM) IsUnderPressure() bool { return r.pinnedAhead.Load() > r.limit/8 }

// Close gives the memory back, unless somebody still reads from it.
func (r *RAM) Close() {
	if r.used.Load() == 0 {
		r.mem.close()
	}
}

// Add puts chunk n of an owner into the index, as id, and returns what must go for it: Evict is called with that once
// the owner's lock is not held any more. The same chunk of the same thing had better have the same id whenever it comes.
func (r *RAM) Add(id uint64, o ChunkOwner, n int, c *Chunk) (evicted []RAMEntry) {
	return r.index.add(id, c.weight, RAMEntry{o, n, c})
}

// Touch says that a chunk was used.
func (r *RAM) Touch(id uint64) { r.index.touch(id) }

// Remove takes a chunk out of the index, if it is what is there as id.
func (r *RAM) Remove(id uint64, c *Chunk) {
	r.index.removeIf(id, func(it RAMEntry) bool { return it.chunk == c })
}

// ErrNoMemory is why nothing can be stored.
var ErrNoMemory = errors.New("no memory: viewers hold all of it")

// Take returns an empty chunk for n bytes of an object of some size, and extra bytes of
// bookkeeping, held once. It evicts what it must, and waits while everything is held by viewers.
// It is nil if stop comes first, patience runs out, or the object is too large for what is left:
// then nothing can be stored.
func (r *RAM) Alloc(n int, extra, size int64, stop <-chan struct{}) *Chunk {
	var timeout <-chan time.Time
	for {
		c, overLimit := r.TryAlloc(n, extra, size)
		if c != nil || overLimit {
			return c
		}
		if timeout == nil {
			t := time.NewTimer(r.Patience)
			defer t.Stop()
			timeout = t.C
		}
		select {
		case <-r.freed:
		case <-stop:
			return nil
		case <-timeout:
			return nil
		}
	}
}

// TryTake is Take for who does not wait. crowded is whether smaller objects may still find room.
func (r *RAM) TryAlloc(n int, extra, size int64) (c *Chunk, overLimit bool) {
	weight := pages(n) + extra
	overLimit = r.pinned.Add(weight) > r.pinLimit(weight, size)
	if !overLimit && r.reserve(weight) {
		c = &Chunk{ram: r, weight: weight}
		c.refs.Store(1)
		if n == 0 {
			return c, false
		}
		if c.mem = r.mem.block(n); c.mem != nil {
			return c, false
		}
		r.used.Add(-weight)
	}
	r.pinned.Add(-weight)
	return nil, overLimit
}

// share is how much may be held once an object of some size gets n bytes more, so that smaller
// ones find room: a quarter of the RAM if it is larger than a thirty-second of it, half if it
// is no small one. Where RAM is very little, four chunks may always be held.
func (r *RAM) pinLimit(n, size int64) int64 {
	share := r.limit / 2
	switch {
	case size < largeObject:
		return math.MaxInt64
	case size > r.limit/32:
		share = r.limit / 4
	}
	return max(share, min(4*n, r.limit*7/8))
}

// largeObject is the size from which on objects yield to smaller ones, in bytes.
const largeObject = 1 << 20

// reserve makes room and counts it.
func (r *RAM) reserve(n int64) bool {
	for {
		used := r.used.Load()
		over := used + n + r.yielded.Load() - r.limit
		if over > 0 {
			if evicted := r.index.shed(over); len(evicted) > 0 {
				Evict(evicted)
				continue
			}
			if over > r.slack() {
				return false
			}
		}
		if r.used.CompareAndSwap(used, used+n) {
			return true
		}
	}
}

// Shrink counts a chunk that is complete by what it has.
func (r *RAM) Shrink(c *Chunk, extra int64) {
	if c.length < len(c.mem) {
		r.mem.trim(c.mem[:c.length])
	}
	weight := pages(c.length) + extra
	r.used.Add(weight - c.weight)
	r.pinned.Add(weight - c.weight) // by whoever has filled it
	c.weight = weight
}

func (r *RAM) release(c *Chunk) {
	if c.mem != nil {
		r.mem.free(c.mem)
	}
	r.used.Add(-c.weight)
	select {
	case r.freed <- struct{}{}:
	default:
	}
}

// pages is what n bytes of a block cost.
func pages(n int) int64 { return (int64(n) + minBlock - 1) &^ (minBlock - 1) }

// Evict tells objects which of their chunks have gone from the index.
func Evict(evicted []RAMEntry) {
	for _, it := range evicted {
		it.owner.Evicted(it.n, it.chunk)
	}
}
