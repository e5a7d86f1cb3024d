package cache

import (
	"context"
	"sync"

	"go.uber.org/zap"

	"weir/proxy"
)

// A taskGroup runs the goroutines that outlive the request that started them, such as fills.
type taskGroup struct {
	ctx    context.Context // canceled when the cache stops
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

// spawn runs work in a new goroutine. It returns false if the group has stopped.
func (b *taskGroup) spawn(work func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped {
		return false
	}
	b.wg.Go(func() { b.protect(work) })
	return true
}

// stop cancels all tasks and waits for them.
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
