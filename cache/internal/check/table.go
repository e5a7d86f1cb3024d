package check

import (
	"maps"
	"math"
	"sync"
	"time"
)

// An instant is a Unix time in seconds.
type instant uint32

func instantOf(t time.Time) instant { return instant(t.Unix()) }

func (t instant) add(d time.Duration) instant { return t + instant(d/time.Second) }

// sub returns the time from earlier to t, which may be negative.
func (t instant) sub(earlier instant) time.Duration {
	return time.Duration(int64(t)-int64(earlier)) * time.Second
}

// An expiring is the value of a table.
type expiring interface{ keptUntil() instant }

const (
	shardCount = 256
	// shardsPerSweep lets a sweep each second visit the whole table in about a minute.
	shardsPerSweep = 4
	// evictionSamples is how many entries of a full shard compete for eviction.
	evictionSamples = 8
)

// A table maps hashes to small values. When it is full, it evicts one that is about to expire. It is no LRU, whose list
// would take five times the memory of a verdict, and one lock for all hits.
type table[V expiring] struct {
	perShard int
	cursor   int // the shard of the next sweep
	shards   [shardCount]shard[V]
}

type shard[V expiring] struct {
	mu      sync.Mutex
	entries map[uint64]V
}

func newTable[V expiring](maxEntries int64) *table[V] {
	return &table[V]{perShard: int(max(1, maxEntries/shardCount))}
}

// get returns the zero value for an unknown key.
func (t *table[V]) get(key uint64) V {
	s := &t.shards[key%shardCount]
	s.mu.Lock()
	value := s.entries[key]
	s.mu.Unlock()
	return value
}

func (t *table[V]) set(key uint64, value V) { t.update(key, func(v *V) { *v = value }) }

// update changes the value of a key, which is added if it is unknown.
func (t *table[V]) update(key uint64, change func(*V)) {
	s := &t.shards[key%shardCount]
	s.mu.Lock()
	defer s.mu.Unlock()
	value, isKnown := s.entries[key]
	change(&value)
	if s.entries == nil {
		s.entries = map[uint64]V{}
	}
	if !isKnown && len(s.entries) >= t.perShard {
		s.evict()
	}
	s.entries[key] = value
}

func (s *shard[V]) evict() {
	var victim uint64
	earliest, samples := instant(math.MaxUint32), 0
	for key, value := range s.entries { // from a random position
		if value.keptUntil() <= earliest {
			victim, earliest = key, value.keptUntil()
		}
		samples++
		if samples == evictionSamples {
			break
		}
	}
	delete(s.entries, victim)
}

func (t *table[V]) remove(key uint64) {
	s := &t.shards[key%shardCount]
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.entries, key)
}

// sweep removes the expired entries of the next shards. It must not be called concurrently.
func (t *table[V]) sweep(now instant) {
	for range shardsPerSweep {
		t.shards[t.cursor].sweep(now)
		t.cursor = (t.cursor + 1) % shardCount
	}
}

// sweep copies the map, because Go's maps do not shrink.
func (s *shard[V]) sweep(now instant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.entries)
	maps.DeleteFunc(s.entries, func(_ uint64, value V) bool { return value.keptUntil() <= now })
	if len(s.entries) < before {
		s.entries = maps.Collect(maps.All(s.entries))
	}
}

func (t *table[V]) len() (n int) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		n += len(s.entries)
		s.mu.Unlock()
	}
	return n
}

// copyShard returns the entries of one shard.
func (t *table[V]) copyShard(i int) map[uint64]V {
	s := &t.shards[i]
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.entries)
}

func (t *table[V]) addAll(entries map[uint64]V) {
	for key, value := range entries {
		t.set(key, value)
	}
}
