// Package store keeps cached bodies in RAM and on disk, and evicts them when a tier is full. It knows nothing of HTTP:
// an object has an ID, a key and chunks (BaseMetadata), and the rest of its MetadataRecord is stored with it as opaque
// JSON.
//
//	Fill ──► Object ──► Reader
//	           │
//	           ├──► RAM:  chunks outside the Go heap, and an eviction index
//	           └──► Disk: one file per chunk, an eviction index, and stubs of idle objects
//
// A Fill writes into an Object, and Readers can read it at the same time. Missing ranges are fetched in slices. The
// type that embeds an Object provides its metadata (MetadataProvider), and CacheCallbacks provide lookups and missing
// ranges. The tiers see an Object as a ChunkOwner, which they notify of evictions.
//
// Limits: the sizes passed to NewRAM and OpenDisk, plus a 64th of the RAM tier while all chunks are pinned; 1 MiB of
// JSON per record; 4 GiB per chunk.
//
// Lock order: the Object; the callbacks' locks; the Disk; then those of stubs, indexes, backoff and the allocator. No
// lock is held over I/O, and no lock of a tier while a ChunkOwner is called.
package store

import (
	"time"

	"weir/cache/internal/store/popularity"
)

// A MetadataRecord is the immutable metadata of an object: a struct that embeds BaseMetadata and adds the caller's own
// fields. An update creates a new MetadataRecord. It is stored in each of the object's files.
type MetadataRecord interface {
	Stored() *BaseMetadata
	Traits() popularity.Traits
}

// BaseMetadata is the part of a MetadataRecord that describes how the object is stored. Its JSON names are part of the
// file format.
type BaseMetadata struct {
	ID       uint64    // random
	Key      string    // cache key
	Size     int64     // bytes; -1 while unknown
	Chunk    int64     `json:"Slice"` // size of every chunk but the last
	Sliced   bool      // chunks can be fetched and evicted individually
	Answered time.Time // time of the origin's response; the later of two records wins
}

// Stored implements MetadataRecord.
func (m *BaseMetadata) Stored() *BaseMetadata { return m }

// Traits returns none. A record that embeds m may know more.
func (*BaseMetadata) Traits() popularity.Traits { return popularity.Traits{} }

// ChunkLen returns the length of chunk n when it is complete. If the object's size is unknown, that is the full chunk
// size.
func (m *BaseMetadata) ChunkLen(n int) int {
	if m.Size < 0 {
		return int(m.Chunk)
	}
	return int(min(m.Chunk, m.Size-int64(n)*m.Chunk))
}

// Chunks returns the number of chunks of the whole object, or -1 if its size is unknown.
func (m *BaseMetadata) Chunks() int {
	if m.Size < 0 {
		return -1
	}
	return int(max(1, (m.Size+m.Chunk-1)/m.Chunk))
}

// isUsable reports whether an object with this many chunks on disk can be served. An unsliced object needs all of them.
func (m *BaseMetadata) isUsable(chunks int) bool {
	return m.Size >= 0 && (m.Sliced || chunks == m.Chunks())
}
