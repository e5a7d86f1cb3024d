// Package hashlru provides an LRU map for keys that clients choose.
package hashlru

import (
	"hash/maphash"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// A Map is an LRU map that keeps a 128-bit hash of each key instead of the key. Keys may be 64 KiB long, so the
// number of entries would otherwise be a poor bound on its size. It is safe for concurrent use.
type Map[K comparable, V any] struct {
	seeds   [2]maphash.Seed
	mu      sync.Mutex
	entries table // of *V, so that replacing a value allocates nothing
}

// A table hides the generic LRU, which would otherwise be compiled for each V, and again in each importer.
type table interface {
	Get(key hash) (any, bool)
	Add(key hash, value any) bool
	Remove(key hash) bool
	Len() int
}

type hash struct{ high, low uint64 }

// newTable is not inlined, since its callers would then compile the LRU too.
//
//go:noinline
func newTable(size int) table {
	t, _ := simplelru.NewLRU[hash, any](size, nil) // fails only if size is not positive
	return t
}

// New returns a Map of at most size entries.
func New[K comparable, V any](size int) *Map[K, V] {
	return &Map[K, V]{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, entries: newTable(size)}
}

func hashOf[K comparable](seeds *[2]maphash.Seed, key K) hash {
	return hash{maphash.Comparable(seeds[0], key), maphash.Comparable(seeds[1], key)}
}

func (l *Map[K, V]) Get(key K) (v V, ok bool) {
	h := hashOf(&l.seeds, key)
	l.mu.Lock()
	stored, ok := l.entries.Get(h)
	if ok {
		v = *stored.(*V)
	}
	l.mu.Unlock()
	return v, ok
}

func (l *Map[K, V]) Add(key K, v V) {
	h := hashOf(&l.seeds, key)
	l.mu.Lock()
	stored, ok := l.entries.Get(h)
	if !ok {
		stored = new(V)
		l.entries.Add(h, stored)
	}
	*stored.(*V) = v
	l.mu.Unlock()
}

func (l *Map[K, V]) Remove(key K) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries.Remove(hashOf(&l.seeds, key))
}

func (l *Map[K, V]) Len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries.Len()
}
