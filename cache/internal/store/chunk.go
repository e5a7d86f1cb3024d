package store

import (
	"errors"
	"math"
	"sync/atomic"
	"time"

	"weir/cache/internal/store/popularity"
	"weir/proxy"
)

// A Chunk is a reference-counted, append-only part of an object in RAM. Its memory is freed only when it is neither
// attached to an object nor pinned, because a socket write may still be using it after its eviction.
type Chunk struct {
	ram    *RAM
	mem    []byte       // the data is mem[:length]
	length int          // guarded by the object's mu
	weight int64        // bytes charged to the RAM tier
	refs   atomic.Int32 // number of pins, plus attachedRef while attached
	lends  atomic.Int32 // calls of Lend, up to minLends

	key            popularity.Key
	protectedUntil atomic.Int64 // a value of RAM.added; see Object.protect
}

// attachedRef is the value that an object adds to Chunk.refs. It exceeds any possible number of pins.
const attachedRef = 1 << 24

// Pin keeps the chunk's memory valid until Unpin. The caller must hold the lock of the object that the chunk is
// attached to.
func (c *Chunk) Pin() {
	if c.refs.Add(1)%attachedRef == 1 {
		c.ram.pinned.Add(c.weight)
	}
}

// PinAhead pins the chunk for readers that have not reached it yet. Fills slow down when many chunks are pinned this
// way; see RAM.IsUnderPressure.
func (c *Chunk) PinAhead() {
	c.Pin()
	c.ram.pinnedAhead.Add(c.weight)
}

// UnpinAhead undoes PinAhead.
func (c *Chunk) UnpinAhead() {
	c.ram.pinnedAhead.Add(-c.weight)
	c.Unpin()
}

// Unpin undoes Pin, or releases the pin that a new chunk starts with.
func (c *Chunk) Unpin() {
	n := c.refs.Add(-1)
	if n < 0 || n%attachedRef == attachedRef-1 {
		panic("BUG: chunk unpinned twice")
	}
	if n%attachedRef == 0 {
		c.ram.pinned.Add(-c.weight)
	}
	if n == 0 {
		c.ram.release(c)
	}
}

// Attach records that an object holds the chunk, which keeps its memory allocated. Unlike Pin, it does not prevent
// eviction.
func (c *Chunk) Attach() { c.refs.Add(attachedRef) }

// Detach removes the object's reference.
func (c *Chunk) Detach() {
	if c.refs.Add(-attachedRef) == 0 {
		c.ram.release(c)
	}
}

// minLends is the call of Lend from which it succeeds. The block of a lent chunk cannot be reused with its pages, which
// costs the next fill about as much as three copies to a socket.
const minLends = 4

// Lend reports whether the kernel may keep references to the pages of a complete, pinned chunk, even after it has been
// freed. It refuses until the chunk has proved popular.
func (c *Chunk) Lend() bool { return canLendPages && (c.isLent() || c.lends.Add(1) >= minLends) }

func (c *Chunk) isLent() bool { return c.lends.Load() >= minLends }

// isBusy reports whether the entry's chunk is pinned, so that evicting it would free nothing.
func (it RAMEntry) isBusy() bool { return it.chunk.refs.Load()%attachedRef != 0 }

// Bytes returns the data written so far. While the chunk is filling, the caller must hold the object's lock.
func (c *Chunk) Bytes() []byte { return c.mem[:c.length] }

// AvailableBuffer returns the unwritten part of the chunk. Call Advance after writing to it.
func (c *Chunk) AvailableBuffer() []byte { return c.mem[c.length:] }

// Advance extends the data by n bytes. The caller must hold the object's lock.
func (c *Chunk) Advance(n int) { c.length += n }

// A RAMEntry identifies a chunk and its owner in the RAM tier's eviction index.
type RAMEntry struct {
	owner ChunkOwner
	n     int
	chunk *Chunk
}

// A ChunkOwner is the object that a chunk belongs to, as the tiers see it. Its methods are called without any lock of a
// tier.
type ChunkOwner interface {
	// Record returns the current metadata.
	Record() MetadataRecord
	// Evicted is called when chunk n has been evicted from the RAM tier.
	Evicted(n int, c *Chunk)
	// Written is called after an attempt to write chunk n to disk. It returns whether the chunk is still wanted there.
	Written(n int, ok bool) (wanted bool)
	// Unwritten returns chunk n, pinned, for another attempt to write it, or nil if it is no longer in RAM. wanted is
	// false if the chunk is already on disk or the object is invalid.
	Unwritten(n int) (c *Chunk, wanted bool)
}

// RAM is the in-memory cache tier. Every chunk counts against its limit, including those that are still filling or are
// only pinned by slow viewers.
type RAM struct {
	limit       int64
	mem         *blockAllocator
	index       evictionPolicy[RAMEntry]
	estimate    *popularity.Estimate // nil with 2Q and LRU
	hasDisk     bool                 // a Disk shares the estimate
	added       atomic.Int64         // bytes ever added to index
	used        atomic.Int64         // bytes of all chunks, rounded up to pages, plus object overhead
	pinned      atomic.Int64         // the part of used that is pinned
	pinnedAhead atomic.Int64         // the part of pinned that readers have not reached yet
	yielded     atomic.Int64         // subtracted from limit; see MemoryBudget
	freed       chan struct{}        // signals that a chunk was freed; capacity 1

	awaitingSlices atomic.Int64 // open readers that have waited for a slice

	Patience time.Duration // how long Alloc waits for pinned memory to be freed; default 1s
}

// slack returns how far the limit may be exceeded while every chunk is pinned.
func (r *RAM) slack() int64 { return r.limit / 64 }

// NewRAM returns a tier of limit bytes for chunks of up to largest bytes. policy is "popularity", "2q" or "lru". The
// caller must close it.
func NewRAM(limit, largest int64, policy string) (*RAM, error) {
	mem, err := newBlockAllocator(limit, largest)
	if err != nil {
		return nil, err
	}
	r := &RAM{limit: limit, mem: mem, freed: make(chan struct{}, 1), Patience: time.Second}
	if policy == popularityPolicy {
		r.estimate = popularity.New(limit)
		r.index = newSampledIndex[RAMEntry](r.estimate, limit)
		return r, nil
	}
	index := newIndex[RAMEntry](policy, limit, largest)
	index.setBusyFunc(RAMEntry.isBusy)
	r.index = index
	return r, nil
}

// Limit returns the size of the tier in bytes.
func (r *RAM) Limit() int64 { return r.limit }

// Used returns the number of bytes in use.
func (r *RAM) Used() int64 { return r.used.Load() }

// IsUnderPressure reports whether more than an eighth of the tier is pinned ahead of slow readers. Fills of sliced
// objects then stay only one chunk ahead of their readers.
func (r *RAM) IsUnderPressure() bool { return r.pinnedAhead.Load() > r.limit/8 }

// Close unmaps the tier's memory. It does nothing if chunks are still in use.
func (r *RAM) Close() {
	if r.used.Load() == 0 {
		r.mem.close()
	}
}

// Add inserts chunk n of o into the eviction index. The caller must pass the result to Evict after releasing the
// owner's lock. id should be stable across refetches of the same chunk, so that 2Q recognizes it.
func (r *RAM) Add(id uint64, o ChunkOwner, n int, c *Chunk) (evicted []RAMEntry) {
	r.added.Add(c.weight)
	return r.index.add(id, c.weight, RAMEntry{o, n, c})
}

// Touch records an access to a chunk.
func (r *RAM) Touch(id uint64) { r.index.touch(id) }

// Remove removes id from the eviction index if it still refers to c.
func (r *RAM) Remove(id uint64, c *Chunk) {
	r.index.removeIf(id, func(it RAMEntry) bool { return it.chunk == c })
}

// ErrNoMemory means that no chunk could be allocated, because too much of the RAM tier is pinned.
var ErrNoMemory = errors.New("the RAM tier is full of chunks that viewers are reading")

// Alloc returns an empty, pinned chunk of n bytes for an object of the given size, and charges extra bytes of overhead
// to it. It evicts other chunks as needed, and waits if all are pinned. It returns nil if stop is closed, if r.Patience
// elapses, or if objects of this size have pinned their share of the tier.
func (r *RAM) Alloc(n int, extra, size int64, stop <-chan struct{}) *Chunk {
	var timeout <-chan time.Time
	for {
		c, overLimit := r.TryAlloc(n, extra, size)
		if c != nil || overLimit {
			return c
		}
		if timeout == nil {
			timeout = time.After(r.Patience)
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

// TryAlloc is like Alloc, but does not wait. overLimit is true if it failed because objects of this size have pinned
// their share of the tier.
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

// pinLimit returns the limit on all pinned bytes that applies when an object of the given size allocates a chunk of n
// bytes. Small objects have no limit. To leave room for them, the limit is half of the RAM tier for large objects, and
// a quarter for objects above a 32nd of the tier. A very small tier still allows four chunks.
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

// largeObject is the size, in bytes, from which pinLimit restricts an object.
const largeObject = 1 << 20

// reserve charges n bytes to the tier, evicting chunks as needed. It returns false if too little can be evicted.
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

// Shrink frees the unused pages of a complete chunk, and charges it for its actual length plus extra.
func (r *RAM) Shrink(c *Chunk, extra int64) {
	if c.length < len(c.mem) {
		r.mem.trim(c.mem[:c.length])
	}
	weight := pages(c.length) + extra
	r.used.Add(weight - c.weight)
	r.pinned.Add(weight - c.weight) // the fill still pins it
	c.weight = weight
}

func (r *RAM) release(c *Chunk) {
	switch {
	case c.mem == nil:
	case c.isLent():
		r.mem.freeLent(c.mem)
	default:
		r.mem.free(c.mem)
	}
	r.used.Add(-c.weight)
	proxy.Notify(r.freed)
}

// pages rounds n up to a multiple of the page size.
func pages(n int) int64 { return (int64(n) + minBlock - 1) &^ (minBlock - 1) }

// Evict notifies the owners of chunks that have left the eviction index. No object lock may be held.
func Evict(evicted []RAMEntry) {
	for _, it := range evicted {
		it.owner.Evicted(it.n, it.chunk)
	}
}
