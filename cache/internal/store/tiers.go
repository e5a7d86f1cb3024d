package store

import (
	"context"
	"sync"
	"sync/atomic"
)

// Tiers holds the RAM and disk tiers and the settings that all objects of a cache share.
type Tiers struct {
	RAM    *RAM
	Disk   *Disk // nil without a disk tier
	Slice  int64 // the fewest bytes that a slice fill requests
	Home   CacheCallbacks
	Filled *atomic.Uint64 // counts the bytes received by fills
	// IsLinkSlow reports whether unrequested bytes would noticeably delay the requested ones. It may be nil.
	IsLinkSlow func() bool
}

func (t *Tiers) isLinkSlow() bool { return t.IsLinkSlow != nil && t.IsLinkSlow() }

// CacheCallbacks let the store look objects up and fetch missing ranges in the layer above. Except for ReadPart,
// its methods are called with the object's lock held. No lock of a tier is held.
type CacheCallbacks interface {
	// Forget removes an object from lookups.
	Forget(MetadataProvider)
	// Release calls unload, which replaces the object with a stub, and removes the object from lookups if that
	// succeeds. It reports whether it did.
	Release(info MetadataProvider, unload func() bool) bool
	// ReadPart fetches a slice of an object, and passes its bytes to s.Read.
	ReadPart(ctx context.Context, info MetadataProvider, s Slice) error
	// Spawn runs work in a goroutine that outlives the current request. It returns false during shutdown.
	Spawn(work func(context.Context)) bool
}

// A MetadataProvider provides the metadata of an Object. Except for Ended, its methods may be called with the object's
// lock held.
type MetadataProvider interface {
	Record() MetadataRecord // the current metadata
	Ended(size int64)       // sets the size, if it was unknown, when the fill ends
	Weight() int64          // estimated bytes of the metadata
	Durable() bool          // whether to write the object to disk
	Lasting() bool          // whether later requests can reuse the object
	Endless() bool          // whether the object may be a continuous live stream
}

// MinChunk is the chunk size of objects that are smaller than a slice or of unknown size. It is small, so that a
// distant range of a filling object rarely falls in the chunk that is being filled.
const MinChunk = 256 << 10

// ChunkFor returns the chunk size for an object of the given size. Large objects get slice-sized chunks, because each
// chunk is a file on disk.
func (t *Tiers) ChunkFor(size int64) int64 {
	if size >= t.Slice || t.Slice < MinChunk {
		return t.Slice
	}
	return MinChunk
}

// IsOversized reports whether an object exceeds an eighth of the RAM tier. The fill of such an object is paced by its
// readers, so that it does not evict everything else.
func (t *Tiers) IsOversized(size int64) bool { return size > t.RAM.Limit()/8 }

// maxLead returns how many bytes a paced fill may run ahead of its readers.
func (t *Tiers) maxLead(m *BaseMetadata) int64 {
	if m.Sliced && t.RAM.IsUnderPressure() {
		return m.Chunk
	}
	return max(t.RAM.Limit()/32, 2*m.Chunk)
}

// Ping acquires and releases each lock that all objects share. It does no I/O.
func (t *Tiers) Ping() {
	t.RAM.index.weight() // takes the lock of every shard
	ping(&t.RAM.mem.mu)
	for _, c := range t.RAM.mem.classes {
		c.ping()
	}
	if d := t.Disk; d != nil {
		d.index.weight()
		ping(&d.mu)
		ping(&d.backoff.mu)
		ping(&d.backlog.mu)
		for i := range d.stubs.shards {
			ping(&d.stubs.shards[i].mu)
		}
	}
}

func ping(mu *sync.Mutex) {
	mu.Lock()
	//lint:ignore SA2001 acquiring the lock is the check
	mu.Unlock()
}
