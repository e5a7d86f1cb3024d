package cache

import (
	"context"
	"sync"

	"go.uber.org/zap"

	"weir/proxy"
)

// A background runs what outlives the viewer who caused it.
type background struct {
	ctx context.Context // of all that runs; it ends with the cache
	end context.CancelFunc
	log *zap.Logger

	mu      sync.Mutex
	stopped bool
	work    sync.WaitGroup
}

func newBackground(log *zap.Logger) *background {
	b := &background{log: log}
	b.ctx, b.end = context.WithCancel(context.Background())
	return b
}

// spawn runs something; not any more once the cache stops.
func (b *background) spawn(work func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped {
		return false
	}
	b.work.Go(func() { b.protect(work) })
	return true
}

// stop ends what runs, and waits for it.
func (b *background) stop() {
	b.mu.Lock()
	b.stopped = true
	b.mu.Unlock()
	b.end()
	b.work.Wait()
}

// protect calls work and recovers from a panic in it.
func (b *background) protect(work func()) {
	defer proxy.Recover(b.log, proxy.ScopeFill, nil)
	work()
}
