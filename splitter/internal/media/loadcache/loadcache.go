// Package loadcache is the cache of indexes and segments that VOD and time-shift use.
package loadcache

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sys/host"
)

// A Cache is an LRU cache bounded in bytes, in which concurrent requests for a key share one load. The newest
// entry is kept even if it alone exceeds the capacity. Entries that are not used for one to two IdleTTL are released.
type Cache[T comparable] struct {
	Capacity int64         // may be changed before the first use
	IdleTTL  time.Duration // likewise. A short-lived cache sets 0, since the timer would keep it in memory.
	log      *zap.Logger

	mu      sync.Mutex
	entries simplelru.LRUCache[string, *entry]
	size    int64
	sweeper *time.Timer // nil while the cache is empty
}

const maxEntries = 10000

// New returns a cache of capacity bytes, or less on a small host. It logs the panics of loads.
func New[T comparable](capacity int64, log *zap.Logger) *Cache[T] {
	l := &Cache[T]{Capacity: host.Budget(capacity), IdleTTL: 5 * time.Minute, log: log}
	l.entries = newEntries(&l.size)
	return l
}

// newEntries returns a table that subtracts removed entries from size. If it were generic or inlined, each caller of
// New would compile the LRU again.
//
//go:noinline
func newEntries(size *int64) simplelru.LRUCache[string, *entry] {
	entries, _ := simplelru.NewLRU(maxEntries, func(_ string, x *entry) { *size -= x.size }) // the size is valid
	return entries
}

// An entry is a value that is loaded or being loaded.
type entry struct {
	done        chan struct{} // closed when value and err are set
	value       any           // a T
	err         error
	isAbandoned bool // the loading caller's context ended

	// Cache.mu guards these.
	size   int64 // 0 until loaded
	isIdle bool  // it has not been used since the last sweep
}

// Get returns the value for a key. The first caller runs fetch, which also returns the value's size in bytes. If that
// caller's context ends, a waiting caller starts the load again.
func (c *Cache[T]) Get(
	ctx context.Context, name string, fetch func(context.Context) (T, int64, error),
) (T, error) {
	for {
		x, revalidate := c.entry(name)
		if revalidate {
			c.load(ctx, name, x, fetch)
		}
		if !proxy.Wait(ctx, x.done) {
			return *new(T), ctx.Err()
		}
		if !x.isAbandoned || ctx.Err() != nil {
			value, _ := x.value.(T) // fails only for a nil interface
			return value, x.err
		}
	}
}

// entry returns the entry for a key. If it had to create the entry, the caller must load it.
func (c *Cache[T]) entry(name string) (x *entry, revalidate bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x, ok := c.entries.Get(name); ok {
		x.isIdle = false
		return x, false
	}
	x = &entry{done: make(chan struct{})}
	c.entries.Add(name, x)
	if c.sweeper == nil && c.IdleTTL > 0 {
		c.sweeper = time.AfterFunc(c.IdleTTL, c.sweep)
	}
	return x, true
}

// sweep removes the entries that have been idle since its last call.
func (c *Cache[T]) sweep() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range c.entries.Keys() {
		x, _ := c.entries.Peek(name)
		if x.isIdle {
			c.entries.Remove(name)
		}
		x.isIdle = true
	}
	if c.entries.Len() == 0 {
		c.sweeper = nil
		return
	}
	c.sweeper.Reset(c.IdleTTL)
}

func (c *Cache[T]) load(
	ctx context.Context, name string, x *entry, fetch func(context.Context) (T, int64, error),
) {
	defer close(x.done)
	value, size, err := func() (value T, size int64, err error) {
		defer proxy.Recover(c.log, proxy.ScopeVOD, func(e error) { err = &proxy.Refusal{Reason: proxy.OriginBad, Err: e} })
		return fetch(ctx)
	}()
	c.mu.Lock()
	defer c.mu.Unlock()
	x.value, x.err, x.isAbandoned = value, err, err != nil && ctx.Err() != nil
	if now, ok := c.entries.Peek(name); !ok || now != x {
		return
	}
	if err != nil {
		c.entries.Remove(name)
		return
	}
	x.size = size
	for c.size += size; c.size > c.Capacity && c.entries.Len() > 1; {
		c.entries.RemoveOldest()
	}
}

// RemoveIf removes a key if it still has the given value.
func (c *Cache[T]) RemoveIf(name string, value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x, ok := c.entries.Peek(name); ok && x.value == value {
		c.entries.Remove(name)
	}
}

// Remove removes a key.
func (c *Cache[T]) Remove(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries.Remove(name)
}
