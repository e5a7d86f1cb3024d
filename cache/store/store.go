// Package store keeps objects in RAM and on disk, and says what must leave when one of them is full. Why something is
// kept, how long it is good for and where it comes from is not its business: of an object it knows an id, a key and
// bytes in chunks (Meta), and writes the rest of its Record beside them as JSON.
//
//	Body ──► Object ──► Reader
//	           │
//	           ├──► RAM:  chunks on blocks outside of Go's heap, an index of them
//	           └──► Disk: a file for each chunk, an index of them, notes of what nobody needs now
//
// A Body brings bytes into an Object, and Readers take them out, also while it grows. What a Reader lacks is fetched in
// slices. Whoever embeds an Object describes it (Description), and its Home finds it and gets what is missing.
// To the tiers an Object is an Owner: it holds chunks while it reads or writes them, and is told what has to go.
//
// Limits: the sizes given to NewRAM and OpenDisk, what is held besides up to a 64th of the RAM; a record of 1 MiB of
// JSON; chunks of up to 4 GiB.
//
// Locks: that of an Owner comes first; then those of its Home; then that of the Disk; then those of notes and indexes,
// of faults and blocks. None is held over I/O, nor while an Owner is called.
package store

import "time"

// A Record is all that is known of an object but its bytes: a Meta, which it embeds, and what else there is
// to know. It never changes: what is learned later makes a new one. It stands in each of the object's files.
type Record interface{ Stored() *Meta }

// A Meta is the part of a Record that concerns how the object is kept.
type Meta struct {
	ID       uint64    // of the object; random
	Key      string    // that it is found by
	Size     int64     // bytes; -1 while it is not known
	Chunk    int64     `json:"Slice"` // bytes of each chunk but the last; as files name it
	Sliced   bool      // chunks may be fetched, and go, one by one; else the object is there as a whole or not at all
	Answered time.Time // when this was learned: of two records of an object the later one holds
}

// Stored implements Record.
func (m *Meta) Stored() *Meta { return m }

// ChunkLen is the length of chunk n when it is complete; the full one if the
// object's size is not known.
func (m *Meta) ChunkLen(n int) int {
	if m.Size < 0 {
		return int(m.Chunk)
	}
	return int(min(m.Chunk, m.Size-int64(n)*m.Chunk))
}

// Chunks is how many chunks the whole object has; -1 if its size is not known.
func (m *Meta) Chunks() int {
	if m.Size < 0 {
		return -1
	}
	return int(max(1, (m.Size+m.Chunk-1)/m.Chunk))
}

// complete reports whether so many chunks are an object that can be used: all of it, if the rest cannot be
// fetched.
func (m *Meta) isUsable(chunks int) bool { return m.Size >= 0 && (m.Sliced || chunks == m.Chunks()) }
