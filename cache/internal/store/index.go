package store

import (
	"math"
	"math/bits"
)

// An index has at most maxShards shards, each with room for at least shardItems of the largest items, because a full
// shard cannot borrow space from another. In TestIndexScan, a hot set of 60% of the budget lost 1% of its hits with 64
// items per shard, and 6% with 16.
const (
	maxShards  = 16
	shardItems = 64
)

// An evictionPolicy keeps the items of a cache tier within a budget of bytes. It owns no data: it returns the values of
// evicted items to the caller. It is safe for concurrent use. evictionIndex documents the methods.
type evictionPolicy[V any] interface {
	add(id uint64, weight int64, v V) (evicted []V)
	touch(id uint64)
	remove(id uint64) (v V, ok bool)
	removeIf(id uint64, match func(V) bool)
	shed(n int64) (evicted []V)
	weight() int64
}

// An evictionIndex is the sharded evictionPolicy of 2Q and LRU.
//
// An item must keep its ID when it is added again, so that 2Q recognizes it.
type evictionIndex[V any] struct {
	shards []*evictionShard[V] // the length is a power of two
	shift  int                 // right shift from a hashed ID to its shard number
}

// newIndex returns an index with a budget in bytes. policy is "2q" or "lru", and largest is the weight of the largest
// item.
func newIndex[V any](policy string, budget, largest int64) *evictionIndex[V] {
	if policy != "2q" && policy != "lru" {
		panic("BUG: no such policy: " + policy)
	}
	n := 1
	for n < maxShards && budget/int64(2*n) >= shardItems*max(largest, 1) {
		n *= 2
	}
	x := &evictionIndex[V]{shift: 64 - bits.TrailingZeros(uint(n))}
	for range n {
		x.shards = append(x.shards, newIndexShard[V](policy == "2q", budget/int64(n)))
	}
	return x
}

// setBusyFunc makes the index evict busy items only as a last resort. Call it before adding items. busy must not call
// the index.
func (x *evictionIndex[V]) setBusyFunc(busy func(V) bool) {
	for _, s := range x.shards {
		s.busy = busy
	}
}

// shardOf returns the shard of an ID. It uses Fibonacci hashing, so IDs need not be random.
func (x *evictionIndex[V]) shardOf(id uint64) *evictionShard[V] {
	return x.shards[id*0x9E3779B97F4A7C15>>x.shift]
}

// add inserts an item and returns the evicted ones, including any previous item with the same ID. The new item is
// evicted only if it alone exceeds the shard's budget.
func (x *evictionIndex[V]) add(id uint64, weight int64, v V) (evicted []V) {
	if weight < 0 || weight > math.MaxUint32 {
		panic("BUG: an item of impossible weight")
	}
	s := x.shardOf(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.add(id, weight, v)
}

// touch records an access to an item. It allocates only when 2Q promotes the item.
//
// It holds the shard's lock for 20 to 30 ns, also with two CPUs contending (BenchmarkTouch, virtual EPYC). A hit costs
// a thousand times more, so a lock-free scheme would gain nothing.
func (x *evictionIndex[V]) touch(id uint64) {
	s := x.shardOf(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.touch(id)
}

// remove deletes an item. Unlike eviction, it does not record the ID in 2Q's queue of recently evicted items.
func (x *evictionIndex[V]) remove(id uint64) (v V, ok bool) {
	s := x.shardOf(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	it, _ := s.take(id)
	s.ghosts.take(id)
	if it == nil {
		return v, false
	}
	return it.v, true
}

// removeIf is like remove, but only if match accepts the item. Another item may have taken its ID.
func (x *evictionIndex[V]) removeIf(id uint64, match func(V) bool) {
	s := x.shardOf(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	it, ok := s.frequent.lru.Peek(id)
	if !ok {
		it, ok = s.recent.lru.Peek(id)
	}
	if ok && match(it.v) {
		s.take(id)
		s.ghosts.take(id)
	}
}

// shed evicts about n bytes of items that are not busy, or as many as there are.
func (x *evictionIndex[V]) shed(n int64) (evicted []V) {
	each := (n + int64(len(x.shards)) - 1) / int64(len(x.shards))
	first := x.heaviest()
	for i := range 2 * len(x.shards) {
		if i == len(x.shards) { // second pass: some shards could not give their share
			each = n
		}
		items, freed := x.shards[(first+i)%len(x.shards)].shed(min(each, n))
		evicted, n = append(evicted, items...), n-freed
	}
	return evicted
}

// heaviest returns the number of the fullest shard, which probably has the oldest items.
func (x *evictionIndex[V]) heaviest() (i int) {
	most := int64(-1)
	for n, s := range x.shards {
		if w := s.weight(); w > most {
			i, most = n, w
		}
	}
	return i
}

// weight returns the total weight of all items, which never exceeds the budget.
func (x *evictionIndex[V]) weight() (sum int64) {
	for _, s := range x.shards {
		sum += s.weight()
	}
	return sum
}
