package vod

import (
	"context"
	"sync"

	"weir/proxy"

	lru "github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"
)

// A loadingCache is an LRU cache bounded in bytes, in which concurrent requests for a key share one load. The newest
// entry is kept even if it alone exceeds the capacity.
type loadingCache[T comparable] struct {
	capacity int64
	log      *zap.Logger

	mu      sync.Mutex
	entries *lru.LRU[string, *cacheEntry[T]]
	size    int64
}

const maxCacheEntries = 10000

func newLoadingCache[T comparable](capacity int64, log *zap.Logger) *loadingCache[T] {
	l := &loadingCache[T]{capacity: capacity, log: log}
	// fails only for a size below 1
	l.entries, _ = lru.NewLRU(maxCacheEntries, func(_ string, x *cacheEntry[T]) { l.size -= x.size })
	return l
}

// A cacheEntry is a value that is loaded or being loaded.
type cacheEntry[T comparable] struct {
	done        chan struct{} // closed when value and err are set
	value       T
	err         error
	isAbandoned bool // the loading caller's context ended

	size int64 // 0 until loaded; guarded by loadingCache.mu
}

// get returns the value for a key. The first caller runs fetch, which also returns the value's size in bytes. If that
// caller's context ends, a waiting caller starts the load again.
func (c *loadingCache[T]) get(
	ctx context.Context, name string, fetch func(context.Context) (T, int64, error),
) (T, error) {
	for {
		x, revalidate := c.entry(name)
		if revalidate {
			c.load(ctx, name, x, fetch)
		}
		select {
		case <-x.done:
		case <-ctx.Done():
			return *new(T), ctx.Err()
		}
		if !x.isAbandoned || ctx.Err() != nil {
			return x.value, x.err
		}
	}
}

// entry returns the entry for a key. If it had to create the entry, the caller must load it.
func (c *loadingCache[T]) entry(name string) (x *cacheEntry[T], revalidate bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x, ok := c.entries.Get(name); ok {
		return x, false
	}
	x = &cacheEntry[T]{done: make(chan struct{})}
	c.entries.Add(name, x)
	return x, true
}

func (c *loadingCache[T]) load(
	ctx context.Context, name string, x *cacheEntry[T], fetch func(context.Context) (T, int64, error),
) {
	defer close(x.done)
	value, size, err := func() (value T, size int64, err error) {
		defer proxy.Recover(c.log, proxy.ScopeVOD, func(e error) { err = internalError(e) })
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
	for c.size += size; c.size > c.capacity && c.entries.Len() > 1; {
		c.entries.RemoveOldest()
	}
}

// removeIf removes a key if it still has the given value.
func (c *loadingCache[T]) removeIf(name string, value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x, ok := c.entries.Peek(name); ok && x.value == value {
		c.entries.Remove(name)
	}
}

// remove removes a key.
func (c *loadingCache[T]) remove(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries.Remove(name)
}
