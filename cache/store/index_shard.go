package store

import (
	"math"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// often is which touch makes an item a frequent one however soon it comes. So many
// touches inARow, with nothing else touched or added in between, count as one: they may
// be one viewer's, who reads an object bit by bit.
const (
	promoteTouches = 3
	burstTouches   = 8
)

// An indexShard is a part of an index with its own share of the budget.
//
// "2q" is the policy of Johnson and Shasha (VLDB 1994), in bytes: what is new goes
// through a queue of a quarter of the budget, and a scan with it; what is used
// more is kept in a list of its own, least recently used first to go. Into that
// list comes
//
//   - what is added again soon after it was evicted: the ids of half a budget of
//     items are remembered as ghosts;
//   - what is touched when half of the queue has gone by since it came. A viewer who
//     reads an object in a few requests does not make it popular;
//   - what is touched often. Without that, what was used a thousand times while
//     nothing came would be the first to go when something does.
//
// "lru" is the same without the queue.
type indexShard[V any] struct {
	mu         sync.Mutex
	budget     int64
	queue      int64 // of which this is for recent, when there is no room
	twoQueue   bool
	busy       func(V) bool   // what had better not go
	recent     weightedLRU[V] // in the order they came
	frequent   weightedLRU[V] // in the order they were used
	ghosts     ghostQueue     // of recent
	addedBytes int64          // bytes ever added to recent
	last       uint64         // the id touched last, known or not
	lastValid  bool           // nothing was added since, nor that taken out
	burst      int            // how often in a row
}

// An item is what an index knows of an id.
type indexItem[V any] struct {
	v       V
	addedAt int64  // when it was added to recent: came of the shard
	weight  uint32 // there may be millions: these two share a word
	touches int8   // while in recent
}

func newIndexShard[V any](twoQueue bool, budget int64) *indexShard[V] {
	return &indexShard[V]{
		budget:   budget,
		queue:    budget / 4,
		twoQueue: twoQueue,
		busy:     func(V) bool { return false },
		recent:   newWeightedLRU[V](),
		frequent: newWeightedLRU[V](),
		ghosts:   newGhostQueue(),
	}
}

func (s *indexShard[V]) weight() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.recent.weight + s.frequent.weight
}

func (s *indexShard[V]) add(id uint64, weight int64, v V) (evicted []V) {
	s.lastValid = false
	old, known := s.take(id)
	if old != nil {
		evicted = append(evicted, old.v)
	}
	if weight > s.budget {
		return append(evicted, v)
	}
	// First, so that the ghost is not pushed out by what has to go for it.
	known = s.ghosts.take(id) || known || !s.twoQueue
	queued := weight
	if known {
		queued = 0
	}
	for s.recent.weight+s.frequent.weight+weight > s.budget {
		evicted = append(evicted, s.evict(queued))
	}
	it := &indexItem[V]{v: v, weight: uint32(weight)}
	if known {
		s.frequent.add(id, it)
		return evicted
	}
	s.addedBytes += weight
	it.addedAt = s.addedBytes
	s.recent.add(id, it)
	return evicted
}

func (s *indexShard[V]) touch(id uint64) {
	if s.isBurstTouch(id) { // it is in front, or was counted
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

// again reports whether a touch is to be passed over, as one of several in a row.
func (s *indexShard[V]) isBurstTouch(id uint64) bool {
	if id != s.last || !s.lastValid {
		s.last, s.lastValid, s.burst = id, true, 0
		return false
	}
	s.burst++
	return s.burst%burstTouches != 0
}

// take takes an item out, nil if it is not there.
func (s *indexShard[V]) take(id uint64) (it *indexItem[V], frequent bool) {
	s.lastValid = s.lastValid && id != s.last
	if it = s.frequent.take(id); it != nil {
		return it, true
	}
	return s.recent.take(id), false
}

// evict takes out the item that is to go for one of which so many bytes go to
// recent: one that is in use only if all are. There must be one.
func (s *indexShard[V]) evict(queued int64) V {
	l, _ := s.victimList(queued)
	return s.evictOldest(l)
}

// giver returns the list of which the oldest item is to go, and whether that is not in use.
func (s *indexShard[V]) victimList(queued int64) (l *weightedLRU[V], idle bool) {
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

// expel takes out the oldest item of a list. There must be one.
func (s *indexShard[V]) evictOldest(l *weightedLRU[V]) V {
	id, it := l.takeOldest()
	if l == &s.frequent {
		return it.v
	}
	if s.twoQueue {
		s.ghosts.add(id, it.weight)
	}
	s.ghosts.shrink(s.budget / 2)
	return it.v
}

func (s *indexShard[V]) shed(n int64) (evicted []V, freed int64) {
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

// A list is an LRU that knows its weight.
type weightedLRU[V any] struct {
	lru    *simplelru.LRU[uint64, *indexItem[V]]
	weight int64
}

func newWeightedLRU[V any]() weightedLRU[V] {
	lru, _ := simplelru.NewLRU[uint64, *indexItem[V]](math.MaxInt, nil) // fails for a size of 0 only
	return weightedLRU[V]{lru: lru}
}

// add puts an item in front; its id is not there.
func (l *weightedLRU[V]) add(id uint64, it *indexItem[V]) {
	l.lru.Add(id, it)
	l.weight += int64(it.weight)
}

// take takes an item out, nil if it is not there.
func (l *weightedLRU[V]) take(id uint64) *indexItem[V] {
	it, ok := l.lru.Peek(id)
	if !ok {
		return nil
	}
	l.lru.Remove(id)
	l.weight -= int64(it.weight)
	return it
}

// idle reports whether anything is not in use, and makes it the oldest: what is in use moves
// to the front.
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

// takeOldest takes out the item that came, or was used, longest ago; nil if there is none.
func (l *weightedLRU[V]) takeOldest() (id uint64, it *indexItem[V]) {
	id, it, ok := l.lru.RemoveOldest()
	if ok {
		l.weight -= int64(it.weight)
	}
	return id, it
}
