package store

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// A diskObjectStub is all that stays in memory of an idle object on disk; its metadata is in its files. It has no
// pointers, so that the garbage collector need not scan it.
type diskObjectStub struct {
	id          uint64
	chunks      uint32 // bit n is set if chunk n is on disk
	verified    bool   // all checksums have been verified since startup
	isDivisible bool   // the object is sliced, and each of its files has the current metadata
}

// maxStubChunks is the most chunks that a stub can describe. Larger objects stay loaded; their metadata is small
// relative to their size.
const maxStubChunks = 32

// numbers returns the numbers of the chunks on disk.
func (n diskObjectStub) numbers() []int {
	numbers := make([]int, 0, bits.OnesCount32(n.chunks))
	for left := n.chunks; left != 0; left &= left - 1 {
		numbers = append(numbers, bits.TrailingZeros32(left))
	}
	return numbers
}

// names returns the names of the object's files.
func (n diskObjectStub) names() []chunkFileID {
	names := make([]chunkFileID, 0, bits.OnesCount32(n.chunks))
	for _, k := range n.numbers() {
		names = append(names, chunkFileID{n.id, k})
	}
	return names
}

// A diskStubIndex maps key hashes (DiskOptions.Hash) to the stubs of unloaded objects.
type diskStubIndex struct {
	count  atomic.Int64 // including stubs that are being loaded
	shards [256]diskStubIndexShard
}

type diskStubIndexShard struct {
	mu      sync.Mutex
	first   map[uint64]diskObjectStub
	others  map[uint64][]diskObjectStub // further stubs with the same hash: variants and other spellings
	loading map[uint64]chan struct{}    // closed when the hash's stubs have been loaded
}

func newStubTable() *diskStubIndex {
	ns := &diskStubIndex{}
	for i := range ns.shards {
		ns.shards[i] = diskStubIndexShard{
			first: map[uint64]diskObjectStub{}, others: map[uint64][]diskObjectStub{},
			loading: map[uint64]chan struct{}{},
		}
	}
	return ns
}

func (ns *diskStubIndex) shard(hash uint64) *diskStubIndexShard { return &ns.shards[hash>>56] }

func (ns *diskStubIndex) add(hash uint64, n diskObjectStub) {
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

// take removes and returns the stubs of a hash. The caller must call done once their objects are loaded. If another
// goroutine is already loading them, take returns only busy, a channel to wait on. If there are none, all results are
// nil.
func (ns *diskStubIndex) take(hash uint64) (all []diskObjectStub, done func(), busy <-chan struct{}) {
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
	all = append([]diskObjectStub{n}, s.others[hash]...)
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

// has reports whether the index holds any unloaded object with the given key hash, including objects that are being
// loaded now.
func (ns *diskStubIndex) has(hash uint64) bool {
	s := ns.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.first[hash]
	return ok || s.loading[hash] != nil
}

// drop removes chunk c from the stub for a key hash, and the stub with its last chunk. It returns false if that needs
// the object's metadata, or if the hash has no stub or several.
func (ns *diskStubIndex) drop(hash uint64, c chunkFileID) bool {
	s := ns.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.first[hash]
	if n.id != c.id || n.chunks&(1<<c.n) == 0 || len(s.others[hash]) > 0 {
		return false
	}
	n.chunks &^= 1 << c.n
	switch {
	case n.chunks == 0:
		delete(s.first, hash)
		ns.count.Add(-1)
	case n.isDivisible:
		s.first[hash] = n
	default:
		return false
	}
	return true
}

// list returns a copy of the shard's stubs.
func (s *diskStubIndexShard) list() (all []diskObjectStub) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all = make([]diskObjectStub, 0, len(s.first))
	for hash, n := range s.first {
		all = append(append(all, n), s.others[hash]...)
	}
	return all
}
