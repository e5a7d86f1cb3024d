package store

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// A note is all that is kept in memory of an object that is on the disk only, and that nobody needs now. All
// else stands in its files. It has no pointers, so that the garbage collector passes over it.
type note struct {
	id       uint64
	chunks   uint32 // those that are there: chunk 0 is the lowest bit
	verified bool   // since the start, all of them
}

// noteChunks is how many chunks an object may have of which a note is kept. Longer ones need little memory for
// what they are.
const noteChunks = 32

// numbers are those of the chunks.
func (n note) numbers() []int {
	numbers := make([]int, 0, bits.OnesCount32(n.chunks))
	for left := n.chunks; left != 0; left &= left - 1 {
		numbers = append(numbers, bits.TrailingZeros32(left))
	}
	return numbers
}

// names are the files of the object.
func (n note) names() []chunkName {
	names := make([]chunkName, 0, bits.OnesCount32(n.chunks))
	for _, k := range n.numbers() {
		names = append(names, chunkName{n.id, k})
	}
	return names
}

// notes finds notes by what their objects' keys mean (hashOf).
type notes struct {
	count  atomic.Int64 // of notes, those that are being read included
	shards [256]noteShard
}

type noteShard struct {
	mu   sync.Mutex
	one  map[uint64]note
	more map[uint64][]note        // the others of a hash: variants, and what is written in several ways
	busy map[uint64]chan struct{} // hashes whose notes are being read; closed when they have been
}

func newNotes() *notes {
	ns := &notes{}
	for i := range ns.shards {
		ns.shards[i] = noteShard{one: map[uint64]note{}, more: map[uint64][]note{}, busy: map[uint64]chan struct{}{}}
	}
	return ns
}

func (ns *notes) shard(hash uint64) *noteShard { return &ns.shards[hash>>56] }

func (ns *notes) add(hash uint64, n note) {
	s := ns.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	ns.count.Add(1)
	if _, taken := s.one[hash]; taken {
		s.more[hash] = append(s.more[hash], n)
		return
	}
	s.one[hash] = n
}

// take takes out all notes of a hash for the caller, who calls done when the objects can be found. Without
// notes, done is nil, and busy is for waiting until somebody else has read them, nil if nobody does.
func (ns *notes) take(hash uint64) (all []note, done func(), busy <-chan struct{}) {
	s := ns.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.busy[hash]; c != nil {
		return nil, nil, c
	}
	n, ok := s.one[hash]
	if !ok {
		return nil, nil, nil
	}
	all = append([]note{n}, s.more[hash]...)
	delete(s.one, hash)
	delete(s.more, hash)
	c := make(chan struct{})
	s.busy[hash] = c
	return all, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.busy, hash)
		close(c)
		ns.count.Add(-int64(len(all)))
	}, nil
}

// has reports whether there are notes of a hash, or they are being read.
func (ns *notes) has(hash uint64) bool {
	s := ns.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.one[hash]
	return ok || s.busy[hash] != nil
}

// drop takes out the note of an object if this chunk is all it has.
func (ns *notes) drop(hash uint64, c chunkName) bool {
	s := ns.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.one[hash]; n.id != c.id || c.n >= noteChunks || n.chunks != 1<<c.n || len(s.more[hash]) > 0 {
		return false
	}
	delete(s.one, hash)
	ns.count.Add(-1)
	return true
}

// list returns the notes of one shard.
func (s *noteShard) list() (all []note) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all = make([]note, 0, len(s.one))
	for hash, n := range s.one {
		all = append(append(all, n), s.more[hash]...)
	}
	return all
}
