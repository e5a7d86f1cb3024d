package vod

import (
	"context"
	"sync"

	"weir/proxy"

	lru "github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"
)

// A shelf has what was asked for lately: once for all who ask, and so many bytes together. The newest thing always finds a
// place.
type loadingCache[T comparable] struct {
	capacity int64
	log      *zap.Logger

	mu      sync.Mutex
	entries *lru.LRU[string, *cacheEntry[T]]
	size    int64
}

const maxCacheEntries = 10000 // things

func newLoadingCache[T comparable](capacity int64, log *zap.Logger) *loadingCache[T] {
	l := &loadingCache[T]{capacity: capacity, log: log}
	l.entries, _ = lru.NewLRU(maxCacheEntries, func(_ string, x *cacheEntry[T]) { l.size -= x.size }) // errs on a size below 1 only
	return l
}

// A thing is there, or on its way.
type cacheEntry[T comparable] struct {
	done        chan struct{} // closed when the rest is there
	value       T
	err         error
	isAbandoned bool // who fetched it has gone meanwhile

	size int64 // what it counts for on the shelf, whose lock guards it; 0 until it is there
}

// get returns what has a name. The first one who asks fetches it, with its weight in bytes. If they leave meanwhile, the next one
// who waits begins anew.
func (c *loadingCache[T]) get(ctx context.Context, name string, fetch func(context.Context) (T, int64, error)) (T, error) {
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

// take returns what is there or on its way, or a fresh thing that is yet to be made.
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

func (c *loadingCache[T]) load(ctx context.Context, name string, x *cacheEntry[T], fetch func(context.Context) (T, int64, error)) {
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

// drop forgets a thing, if it is still that one.
func (c *loadingCache[T]) removeIf(name string, value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x, ok := c.entries.Peek(name); ok && x.value == value {
		c.entries.Remove(name)
	}
}

// remove forgets whatever has a name.
func (c *loadingCache[T]) remove(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries.Remove(name)
}
