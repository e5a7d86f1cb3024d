package cache

import (
	"hash/maphash"

	lru "github.com/hashicorp/golang-lru/v2"
)

// A hashedKeyLRU is an LRU map that keeps a 128-bit hash of each key instead of the key. Keys come from clients and may
// be 64 KiB long, so the number of entries would otherwise be a poor bound on its size. It is safe for concurrent use.
type hashedKeyLRU[K comparable, V any] struct {
	seeds   [2]maphash.Seed
	entries *lru.Cache[[2]uint64, V]
}

func newHashedLRU[K comparable, V any](size int) *hashedKeyLRU[K, V] {
	entries, _ := lru.New[[2]uint64, V](size) // fails only if size is not positive
	return &hashedKeyLRU[K, V]{[2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, entries}
}

func (l *hashedKeyLRU[K, V]) hash(key K) [2]uint64 {
	return [2]uint64{maphash.Comparable(l.seeds[0], key), maphash.Comparable(l.seeds[1], key)}
}

func (l *hashedKeyLRU[K, V]) Get(key K) (V, bool) { return l.entries.Get(l.hash(key)) }
func (l *hashedKeyLRU[K, V]) Add(key K, v V)      { l.entries.Add(l.hash(key), v) }
func (l *hashedKeyLRU[K, V]) Remove(key K) bool   { return l.entries.Remove(l.hash(key)) }
func (l *hashedKeyLRU[K, V]) Len() int            { return l.entries.Len() }
