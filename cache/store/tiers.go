package store

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
)

// Tiers are what all objects of a store share.
type Tiers struct {
	RAM    *RAM
	Disk   *Disk // nil: none
	Slice  int64 // bytes that are fetched at a time, at least
	Home   Backend
	Filled *atomic.Uint64 // counts bytes that have come
}

// A Home is whoever finds objects, and gets what is missing of them. The object's lock is held when it is called, but
// in ReadPart; no lock of a tier is.
type Backend interface {
	// Forget has an object not found any more.
	Forget(ObjectInfo)
	// Release does the same if lull, which it calls, makes the object a note. It is false if it does not.
	Release(info ObjectInfo, lull func() bool) bool
	// ReadPart has read take some of an object's bytes. The context that it is given ends when the source is silent.
	ReadPart(ctx context.Context, info ObjectInfo, from, to int64, read func(context.Context, io.Reader) error) error
	// Spawn runs something that outlives the viewer who caused it. It is false once all ends.
	Spawn(work func(context.Context)) bool
}

// A Description is what is known of an object but its bytes. The object's lock may be held when it is asked, but in
// Ended.
type ObjectInfo interface {
	Record() Record   // the newest
	Ended(size int64) // tells how long it is, where that was not known
	Weight() int64    // bytes that it costs besides its own
	Durable() bool    // whether it is worth a file
	Lasting() bool    // whether it is of use to those who come later
	Endless() bool    // whether it may be a broadcast, which begins anew for each who comes
}

// MinChunk is the chunk of objects that are smaller than a slice, or of unknown
// size: short, so that a far range of one that is coming is seldom in the chunk that
// is being filled.
const MinChunk = 256 << 10

// ChunkFor is the length of an object's chunks. Long ones cost less on disk, where
// each is a file.
func (t *Tiers) ChunkFor(size int64) int64 {
	if size >= t.Slice || t.Slice < MinChunk {
		return t.Slice
	}
	return MinChunk
}

// Huge reports whether an object would push too much else out: an eighth of the
// RAM. The body of one does not run far ahead of its fastest reader.
func (t *Tiers) IsOversized(size int64) bool { return size > t.RAM.Limit()/8 }

// lead is how far that is: little where RAM is tight, and then for all that can be fetched again.
func (t *Tiers) maxLead(m *Meta) int64 {
	if m.Sliced && t.RAM.IsUnderPressure() {
		return m.Chunk
	}
	return max(t.RAM.Limit()/32, 2*m.Chunk)
}

// Ping acquires and releases each lock that all objects share. It does no I/O.
func (t *Tiers) Ping() {
	t.RAM.index.weight() // takes the lock of every shard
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
	mu.Unlock() //nolint:staticcheck // acquiring the lock is the check
}
