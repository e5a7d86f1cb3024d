package store

import (
	"math"
	"math/bits"
)

// Bounds of the shards of an index. Each has room for 64 of the largest items: what
// one shard has too much of cannot go where another has room. In a scan (see
// TestIndexScan) a hot set of 60 % of the budget lost 1 % of its hits by that, but 6 %
// where a shard had room for 16.
const (
	maxShards  = 16
	shardItems = 64
)

// An index decides what goes when a tier is full: a policy over weighted items,
// sharded. It owns nothing: what is to go is returned. V is what the tier keeps of
// an item. Its methods may be called by any goroutine.
//
// An id must be the same whenever the same thing comes back, or "2q" does not know
// it again.
type evictionIndex[V any] struct {
	shards []*indexShard[V] // a power of two
	shift  int              // of a mixed id, down to the number of its shard
}

// newIndex returns an index for a budget in bytes, of the policy "2q" or "lru".
// largest is the weight of the largest item.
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

// spare has the index pass over what is in use, as long as there is anything else to go. It is
// called before anything is put in; busy must not call the index.
func (x *evictionIndex[V]) setBusyFunc(busy func(V) bool) {
	for _, s := range x.shards {
		s.busy = busy
	}
}

// of returns the shard of an id. Fibonacci hashing: ids need not be random.
func (x *evictionIndex[V]) shardOf(id uint64) *indexShard[V] {
	return x.shards[id*0x9E3779B97F4A7C15>>x.shift]
}

// add puts an item in, and returns those that must go: never the new one, unless
// it is alone too heavy. An item of that id which is there already is replaced
// and returned, too.
func (x *evictionIndex[V]) add(id uint64, weight int64, v V) (evicted []V) {
	if weight < 0 || weight > math.MaxUint32 {
		panic("BUG: an item of impossible weight")
	}
	s := x.shardOf(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.add(id, weight, v)
}

// touch says that an item was used. It is cheap enough for each hit, and allocates
// nothing but when it moves an item of "2q" to the frequent ones: once in its life.
//
// It takes the lock of the shard for 20 to 30 ns, on two processors at once too
// (BenchmarkTouch, virtual EPYC, November 2026). A hit costs a thousand times that:
// stamps that spare the lock would not be noticed.
func (x *evictionIndex[V]) touch(id uint64) {
	s := x.shardOf(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.touch(id)
}

// remove takes an item out; it is not remembered as one that was evicted.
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

// removeIf is remove of an item that is the one meant: another may have come under
// its id.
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

// shed takes out about n bytes, or all there are but what is in use, for want of memory.
func (x *evictionIndex[V]) shed(n int64) (evicted []V) {
	each := (n + int64(len(x.shards)) - 1) / int64(len(x.shards))
	first := x.heaviest()
	for i := range 2 * len(x.shards) {
		if i == len(x.shards) { // some shards had not so much
			each = n
		}
		items, freed := x.shards[(first+i)%len(x.shards)].shed(min(each, n))
		evicted, n = append(evicted, items...), n-freed
	}
	return evicted
}

// heaviest returns the shard that has most, and most likely the oldest.
func (x *evictionIndex[V]) heaviest() (i int) {
	most := int64(-1)
	for n, s := range x.shards {
		if w := s.weight(); w > most {
			i, most = n, w
		}
	}
	return i
}

// weight is the sum of all weights. It never exceeds the budget.
func (x *evictionIndex[V]) weight() (sum int64) {
	for _, s := range x.shards {
		sum += s.weight()
	}
	return sum
}
