package cache

import (
	"hash/maphash"

	lru "github.com/hashicorp/golang-lru/v2"
)

// A hashedKeyLRU is an LRU map that keeps a 128-bit hash of each key instead of the key. Keys come from clients and may
// be 64 KiB long, so the number of entries would otherwise be a poor bound on its size. It is safe for concurrent use.
type hashedKeyLRU[V any] struct {
	seeds   [2]maphash.Seed
	entries *lru.Cache[[2]uint64, V]
}

func newHashedLRU[V any](size int) *hashedKeyLRU[V] {
	entries, _ := lru.New[[2]uint64, V](size) // fails only if size is not positive
	return &hashedKeyLRU[V]{[2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, entries}
}

func (l *hashedKeyLRU[V]) hash(key string) [2]uint64 {
	return [2]uint64{maphash.String(l.seeds[0], key), maphash.String(l.seeds[1], key)}
}

func (l *hashedKeyLRU[V]) Get(key string) (V, bool) { return l.entries.Get(l.hash(key)) }
func (l *hashedKeyLRU[V]) Add(key string, v V)      { l.entries.Add(l.hash(key), v) }
func (l *hashedKeyLRU[V]) Remove(key string) bool   { return l.entries.Remove(l.hash(key)) }
func (l *hashedKeyLRU[V]) Len() int                 { return l.entries.Len() }
