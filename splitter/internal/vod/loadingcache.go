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
type shelf[T comparable] struct {
	room int64
	log  *zap.Logger

	mu     sync.Mutex
	things *lru.LRU[string, *thing[T]]
	weight int64
}

const shelfMost = 10000 // things

func newShelf[T comparable](room int64, log *zap.Logger) *shelf[T] {
	l := &shelf[T]{room: room, log: log}
	l.things, _ = lru.NewLRU(shelfMost, func(_ string, x *thing[T]) { l.weight -= x.weight }) // errs on a size below 1 only
	return l
}

// A thing is there, or on its way.
type thing[T comparable] struct {
	done chan struct{} // closed when the rest is there
	it   T
	err  error
	left bool // who fetched it has gone meanwhile

	weight int64 // what it counts for on the shelf, whose lock guards it; 0 until it is there
}

// get returns what has a name. The first one who asks fetches it, with its weight in bytes. If they leave meanwhile, the next one
// who waits begins anew.
func (l *shelf[T]) get(ctx context.Context, name string, fetch func(context.Context) (T, int64, error)) (T, error) {
	for {
		x, fresh := l.take(name)
		if fresh {
			l.fill(ctx, name, x, fetch)
		}
		select {
		case <-x.done:
		case <-ctx.Done():
			return *new(T), ctx.Err()
		}
		if !x.left || ctx.Err() != nil {
			return x.it, x.err
		}
	}
}

// take returns what is there or on its way, or a fresh thing that is yet to be made.
func (l *shelf[T]) take(name string) (x *thing[T], fresh bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if x, ok := l.things.Get(name); ok {
		return x, false
	}
	x = &thing[T]{done: make(chan struct{})}
	l.things.Add(name, x)
	return x, true
}

func (l *shelf[T]) fill(ctx context.Context, name string, x *thing[T], fetch func(context.Context) (T, int64, error)) {
	defer close(x.done)
	it, weight, err := func() (it T, weight int64, err error) {
		defer proxy.Recover(l.log, proxy.ScopeVOD, func(e error) { err = internalError(e) })
		return fetch(ctx)
	}()
	l.mu.Lock()
	defer l.mu.Unlock()
	x.it, x.err, x.left = it, err, err != nil && ctx.Err() != nil
	if now, ok := l.things.Peek(name); !ok || now != x {
		return
	}
	if err != nil {
		l.things.Remove(name)
		return
	}
	x.weight = weight
	for l.weight += weight; l.weight > l.room && l.things.Len() > 1; {
		l.things.RemoveOldest()
	}
}

// drop forgets a thing, if it is still that one.
func (l *shelf[T]) drop(name string, it T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if x, ok := l.things.Peek(name); ok && x.it == it {
		l.things.Remove(name)
	}
}

// remove forgets whatever has a name.
func (l *shelf[T]) remove(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.things.Remove(name)
}
