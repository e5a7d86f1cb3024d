package cache

import (
	"context"
	"sync"

	"go.uber.org/zap"

	"weir/proxy"
)

// A background runs what outlives the viewer who caused it.
type taskGroup struct {
	ctx    context.Context // of all that runs; it ends with the cache
	cancel context.CancelFunc
	log    *zap.Logger

	mu      sync.Mutex
	stopped bool
	wg      sync.WaitGroup
}

func newTaskGroup(log *zap.Logger) *taskGroup {
	b := &taskGroup{log: log}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// spawn runs something; not any more once the cache stops.
func (b *taskGroup) spawn(work func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped {
		return false
	}
	b.wg.Go(func() { b.protect(work) })
	return true
}

// stop ends what runs, and waits for it.
func (b *taskGroup) stop() {
	b.mu.Lock()
	b.stopped = true
	b.mu.Unlock()
	b.cancel()
	b.wg.Wait()
}

// protect calls work and recovers from a panic in it.
func (b *taskGroup) protect(work func()) {
	defer proxy.Recover(b.log, proxy.ScopeFill, nil)
	work()
}
