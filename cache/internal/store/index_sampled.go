package store

import (
	"math/rand/v2"
	"sync"

	"weir/cache/internal/store/popularity"
)

const (
	popularityPolicy = "popularity"
	evictionSamples  = 32
)

// A sampledIndex is the evictionPolicy that evicts the least popular of a few random items. Hits do not reach it, so it
// needs no shards.
type sampledIndex[V sampledItem] struct {
	estimate *popularity.Estimate
	budget   int64

	mu      sync.Mutex
	entries []sampledEntry[V]
	places  map[uint64]uint32 // in entries, by ID
	used    int64
	added   uint32 // number of items ever added
	random  *rand.Rand
}

// A sampledItem is a value in a sampledIndex. Its methods must not call the index.
type sampledItem interface {
	rank(*popularity.Estimate) float64 // the lowest is evicted first
	isBusy() bool                      // evict it only as a last resort
}

type sampledEntry[V any] struct {
	v      V
	id     uint64
	weight uint32
	serial uint32 // sampledIndex.added when it was added; the older of two equal items is evicted
}

func newSampledIndex[V sampledItem](e *popularity.Estimate, budget int64) *sampledIndex[V] {
	return &sampledIndex[V]{
		estimate: e, budget: budget, places: map[uint64]uint32{}, random: rand.New(rand.NewPCG(0, 0)),
	}
}

func (x *sampledIndex[V]) add(id uint64, weight int64, v V) (evicted []V) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if i, ok := x.places[id]; ok {
		evicted = append(evicted, x.take(int(i)))
	}
	if weight > x.budget {
		return append(evicted, v)
	}
	for x.used+weight > x.budget {
		i, _ := x.victim()
		evicted = append(evicted, x.take(max(i, 0)))
	}
	x.places[id] = uint32(len(x.entries))
	x.entries = append(x.entries, sampledEntry[V]{v, id, uint32(weight), x.added})
	x.used += weight
	x.added++
	x.estimate.Reserve(len(x.entries))
	return evicted
}

// touch does nothing, because an Object reports its requests to the estimate.
func (x *sampledIndex[V]) touch(uint64) {}

func (x *sampledIndex[V]) remove(id uint64) (v V, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i, ok := x.places[id]
	if !ok {
		return v, false
	}
	return x.take(int(i)), true
}

func (x *sampledIndex[V]) removeIf(id uint64, match func(V) bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if i, ok := x.places[id]; ok && match(x.entries[i].v) {
		x.take(int(i))
	}
}

func (x *sampledIndex[V]) shed(n int64) (evicted []V) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for target := x.used - n; x.used > target; {
		i, _ := x.victim()
		if i < 0 {
			break
		}
		evicted = append(evicted, x.take(i))
	}
	return evicted
}

func (x *sampledIndex[V]) weight() int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.used
}

// victimRank returns the rank of an item that could be evicted next.
func (x *sampledIndex[V]) victimRank() float64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, rank := x.victim()
	return rank
}

// victim returns the place and rank of the item to evict. The place is -1 if all items are busy. mu must be held.
func (x *sampledIndex[V]) victim() (place int, lowest float64) {
	place = -1
	for range evictionSamples {
		i := x.sample()
		if i < 0 {
			break
		}
		rank := x.entries[i].v.rank(x.estimate)
		switch {
		case place < 0, rank < lowest, rank == lowest && x.age(i) > x.age(place):
			place, lowest = i, rank
		}
	}
	return place, lowest
}

func (x *sampledIndex[V]) age(i int) uint32 { return x.added - x.entries[i].serial }

// sample returns the place of a random item that is not busy, or -1. mu must be held.
func (x *sampledIndex[V]) sample() int {
	first := x.random.IntN(max(len(x.entries), 1))
	for n := range x.entries {
		if i := (first + n) % len(x.entries); !x.entries[i].v.isBusy() {
			return i
		}
	}
	return -1
}

// take removes the item at place i. mu must be held.
func (x *sampledIndex[V]) take(i int) V {
	e, last := x.entries[i], len(x.entries)-1
	x.entries[i] = x.entries[last]
	x.places[x.entries[i].id] = uint32(i)
	clear(x.entries[last:])
	x.entries = x.entries[:last]
	delete(x.places, e.id)
	x.used -= int64(e.weight)
	return e.v
}
