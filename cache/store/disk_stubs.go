package store

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// A note is all that is kept in memory of an object that is on the disk only, and that nobody needs now. All
// else stands in its files. It has no pointers, so that the garbage collector passes over it.
type objectStub struct {
	id       uint64
	chunks   uint32 // those that are there: chunk 0 is the lowest bit
	verified bool   // since the start, all of them
}

// noteChunks is how many chunks an object may have of which a note is kept. Longer ones need little memory for
// what they are.
const maxStubChunks = 32

// numbers are those of the chunks.
func (n objectStub) numbers() []int {
	numbers := make([]int, 0, bits.OnesCount32(n.chunks))
	for left := n.chunks; left != 0; left &= left - 1 {
		numbers = append(numbers, bits.TrailingZeros32(left))
	}
	return numbers
}

// names are the files of the object.
func (n objectStub) names() []chunkName {
	names := make([]chunkName, 0, bits.OnesCount32(n.chunks))
	for _, k := range n.numbers() {
		names = append(names, chunkName{n.id, k})
	}
	return names
}

// notes finds notes by what their objects' keys mean (hashOf).
type stubTable struct {
	count  atomic.Int64 // of notes, those that are being read included
	shards [256]stubShard
}

type stubShard struct {
	mu      sync.Mutex
	first   map[uint64]objectStub
	others  map[uint64][]objectStub  // the others of a hash: variants, and what is written in several ways
	loading map[uint64]chan struct{} // hashes whose notes are being read; closed when they have been
}

func newStubTable() *stubTable {
	ns := &stubTable{}
	for i := range ns.shards {
		ns.shards[i] = stubShard{first: map[uint64]objectStub{}, others: map[uint64][]objectStub{}, loading: map[uint64]chan struct{}{}}
	}
	return ns
}

func (ns *stubTable) shard(hash uint64) *stubShard { return &ns.shards[hash>>56] }

func (ns *stubTable) add(hash uint64, n objectStub) {
	s := ns.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	ns.count.Add(1)
	if _, taken := s.first[hash]; taken {
		s.others[hash] = append(s.others[hash], n)
		return
	}
	s.first[hash] = n
}

// take takes out all notes of a hash for the caller, who calls done when the objects can be found. Without
// notes, done is nil, and busy is for waiting until somebody else has read them, nil if nobody does.
func (ns *stubTable) take(hash uint64) (all []objectStub, done func(), busy <-chan struct{}) {
	s := ns.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.loading[hash]; c != nil {
		return nil, nil, c
	}
	n, ok := s.first[hash]
	if !ok {
		return nil, nil, nil
	}
	all = append([]objectStub{n}, s.others[hash]...)
	delete(s.first, hash)
	delete(s.others, hash)
	c := make(chan struct{})
	s.loading[hash] = c
	return all, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.loading, hash)
		close(c)
		ns.count.Add(-int64(len(all)))
	}, nil
}

// has reports whether there are notes of a hash, or they are being read.
func (ns *stubTable) has(hash uint64) bool {
	s := ns.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.first[hash]
	return ok || s.loading[hash] != nil
}

// drop takes out the note of an object if this chunk is all it has.
func (ns *stubTable) drop(hash uint64, c chunkName) bool {
	s := ns.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.first[hash]; n.id != c.id || c.n >= maxStubChunks || n.chunks != 1<<c.n || len(s.others[hash]) > 0 {
		return false
	}
	delete(s.first, hash)
	ns.count.Add(-1)
	return true
}

// list returns the notes of one shard.
func (s *stubShard) list() (all []objectStub) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all = make([]objectStub, 0, len(s.first))
	for hash, n := range s.first {
		all = append(append(all, n), s.others[hash]...)
	}
	return all
}
