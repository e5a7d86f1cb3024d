package store

import (
	"math"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// 2Q promotes an item to the frequent list once it has been accessed promoteTouches times, however close together. Up
// to burstTouches consecutive accesses to the same item count as one, because they may come from one viewer that reads
// an object in parts.
const (
	promoteTouches = 3
	burstTouches   = 8
)

// An evictionShard is one independently locked part of an evictionIndex, with its own share of the budget.
//
// "2q" is the policy of Johnson and Shasha (VLDB 1994), weighted by bytes. New items enter a FIFO queue of a quarter of
// the budget, which absorbs scans. An item is promoted to the frequent list, an LRU, in any of these cases:
//
//   - It is added again soon after its eviction. The ghost queue remembers half a budget of evicted items.
//   - It is accessed after half a queue of newer items has been added. One viewer's closely spaced requests therefore
//     do not promote it.
//   - It is accessed often. Otherwise an item that was hit a thousand times while nothing was added would be evicted
//     first.
//
// "lru" uses only the frequent list.
type evictionShard[V any] struct {
	mu         sync.Mutex
	budget     int64
	queue      int64 // the share of budget that recent keeps when the shard is full
	twoQueue   bool
	busy       func(V) bool   // reports the items to evict last
	recent     weightedLRU[V] // in insertion order
	frequent   weightedLRU[V] // in access order
	ghosts     ghostQueue     // evicted from recent
	addedBytes int64          // total weight ever added to recent
	last       uint64         // the ID of the last touch, whether present or not
	lastValid  bool           // since then, nothing was added and last was not removed
	burst      int            // consecutive touches of last
}

// An evictionEntry is the entry of one ID in an evictionShard.
type evictionEntry[V any] struct {
	v       V
	addedAt int64  // the shard's addedBytes when the item entered recent
	weight  uint32 // shares a word with touches, because there may be millions of items
	touches int8   // while in recent
}

func newIndexShard[V any](twoQueue bool, budget int64) *evictionShard[V] {
	return &evictionShard[V]{
		budget:   budget,
		queue:    budget / 4,
		twoQueue: twoQueue,
		busy:     func(V) bool { return false },
		recent:   newWeightedLRU[V](),
		frequent: newWeightedLRU[V](),
		ghosts:   newGhostQueue(),
	}
}

func (s *evictionShard[V]) weight() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.recent.weight + s.frequent.weight
}

func (s *evictionShard[V]) add(id uint64, weight int64, v V) (evicted []V) {
	s.lastValid = false
	old, known := s.take(id)
	if old != nil {
		evicted = append(evicted, old.v)
	}
	if weight > s.budget {
		return append(evicted, v)
	}
	// Check now whether the ID was evicted recently, because the evictions below could push it out of the ghost queue.
	known = s.ghosts.take(id) || known || !s.twoQueue
	queued := weight
	if known {
		queued = 0
	}
	for s.recent.weight+s.frequent.weight+weight > s.budget {
		evicted = append(evicted, s.evict(queued))
	}
	it := &evictionEntry[V]{v: v, weight: uint32(weight)}
	if known {
		s.frequent.add(id, it)
		return evicted
	}
	s.addedBytes += weight
	it.addedAt = s.addedBytes
	s.recent.add(id, it)
	return evicted
}

func (s *evictionShard[V]) touch(id uint64) {
	if s.isBurstTouch(id) { // already at the front, or already counted
		return
	}
	if _, ok := s.frequent.lru.Get(id); ok {
		return
	}
	it, ok := s.recent.lru.Peek(id)
	if !ok {
		return
	}
	it.touches++
	if it.touches >= promoteTouches || s.addedBytes-it.addedAt > s.queue/2 {
		s.recent.take(id)
		s.frequent.add(id, it)
	}
}

// isBurstTouch reports whether to ignore a touch because it continues a run of touches of the same ID.
func (s *evictionShard[V]) isBurstTouch(id uint64) bool {
	if id != s.last || !s.lastValid {
		s.last, s.lastValid, s.burst = id, true, 0
		return false
	}
	s.burst++
	return s.burst%burstTouches != 0
}

// take removes and returns an item, or nil if it is absent.
func (s *evictionShard[V]) take(id uint64) (it *evictionEntry[V], frequent bool) {
	s.lastValid = s.lastValid && id != s.last
	if it = s.frequent.take(id); it != nil {
		return it, true
	}
	return s.recent.take(id), false
}

// evict evicts one item to make room for a new one. queued is the number of bytes that the new item will add to the
// recent list. A busy item is evicted only if all are busy. The shard must not be empty.
func (s *evictionShard[V]) evict(queued int64) V {
	l, _ := s.victimList(queued)
	return s.evictOldest(l)
}

// victimList returns the list whose oldest item should be evicted, and whether that item is not busy.
func (s *evictionShard[V]) victimList(queued int64) (l *weightedLRU[V], idle bool) {
	first, second := &s.recent, &s.frequent
	if first.lru.Len() == 0 || second.lru.Len() > 0 && first.weight+queued <= s.queue {
		first, second = second, first
	}
	switch {
	case first.rotateToIdle(s.busy):
		return first, true
	case second.rotateToIdle(s.busy):
		return second, true
	}
	return first, false
}

// evictOldest evicts the oldest item of a non-empty list.
func (s *evictionShard[V]) evictOldest(l *weightedLRU[V]) V {
	id, it, _ := l.lru.RemoveOldest()
	l.weight -= int64(it.weight)
	if l == &s.frequent {
		return it.v
	}
	if s.twoQueue {
		s.ghosts.add(id, it.weight)
	}
	s.ghosts.shrink(s.budget / 2)
	return it.v
}

func (s *evictionShard[V]) shed(n int64) (evicted []V, freed int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.recent.weight + s.frequent.weight
	for freed < n {
		l, idle := s.victimList(0)
		if !idle {
			break
		}
		evicted = append(evicted, s.evictOldest(l))
		freed = before - s.recent.weight - s.frequent.weight
	}
	return evicted, freed
}

// A weightedLRU is an LRU list that tracks the total weight of its items.
type weightedLRU[V any] struct {
	lru    *simplelru.LRU[uint64, *evictionEntry[V]]
	weight int64
}

func newWeightedLRU[V any]() weightedLRU[V] {
	lru, _ := simplelru.NewLRU[uint64, *evictionEntry[V]](math.MaxInt, nil) // fails only if the size is not positive
	return weightedLRU[V]{lru: lru}
}

// add inserts an item as the newest. Its ID must not be present.
func (l *weightedLRU[V]) add(id uint64, it *evictionEntry[V]) {
	l.lru.Add(id, it)
	l.weight += int64(it.weight)
}

// take removes and returns an item, or nil if it is absent.
func (l *weightedLRU[V]) take(id uint64) *evictionEntry[V] {
	it, ok := l.lru.Peek(id)
	if !ok {
		return nil
	}
	l.lru.Remove(id)
	l.weight -= int64(it.weight)
	return it
}

// rotateToIdle moves busy items to the front until the oldest item is not busy. It returns false if all are busy.
func (l *weightedLRU[V]) rotateToIdle(busy func(V) bool) bool {
	for range l.lru.Len() {
		id, it, _ := l.lru.GetOldest()
		if !busy(it.v) {
			return true
		}
		l.lru.Get(id)
	}
	return false
}
