// Package hashlru provides an LRU map for keys that clients choose.
package hashlru

import (
	"hash/maphash"

	lru "github.com/hashicorp/golang-lru/v2"
)

// A Map is an LRU map that keeps a 128-bit hash of each key instead of the key. Keys may be 64 KiB long, so the
// number of entries would otherwise be a poor bound on its size. It is safe for concurrent use.
type Map[K comparable, V any] struct {
	seeds   [2]maphash.Seed
	entries *lru.Cache[[2]uint64, V]
}

// New returns a Map of at most size entries.
func New[K comparable, V any](size int) *Map[K, V] {
	entries, _ := lru.New[[2]uint64, V](size) // fails only if size is not positive
	return &Map[K, V]{[2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, entries}
}

func (l *Map[K, V]) hash(key K) [2]uint64 {
	return [2]uint64{maphash.Comparable(l.seeds[0], key), maphash.Comparable(l.seeds[1], key)}
}

func (l *Map[K, V]) Get(key K) (V, bool) { return l.entries.Get(l.hash(key)) }
func (l *Map[K, V]) Add(key K, v V)      { l.entries.Add(l.hash(key), v) }
func (l *Map[K, V]) Remove(key K) bool   { return l.entries.Remove(l.hash(key)) }
func (l *Map[K, V]) Len() int            { return l.entries.Len() }
