package cache

import (
	"context"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"weir/proxy"
)

// A taskGroup runs the goroutines that outlive the request that started them, such as fills.
type taskGroup struct {
	ctx    context.Context // canceled when the cache stops
	cancel context.CancelFunc
	log    *zap.Logger

	next chan func() // to an idle goroutine
	idle atomic.Int32

	mu      sync.Mutex
	stopped bool
	wg      sync.WaitGroup
}

// maxIdleTasks is how many goroutines wait for more work. A new one has to grow its stack several times, which is 5% of
// the CPU of a small fill.
const maxIdleTasks = 4

func newTaskGroup(log *zap.Logger) *taskGroup {
	b := &taskGroup{log: log, next: make(chan func())}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// spawn runs work in a goroutine of its own. It returns false if the group has stopped.
func (b *taskGroup) spawn(work func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped {
		return false
	}
	select {
	case b.next <- work:
	default:
		b.wg.Go(func() { b.run(work) })
	}
	return true
}

func (b *taskGroup) run(work func()) {
	for work != nil {
		b.protect(work)
		work = b.awaitWork()
	}
}

// awaitWork returns the next task for a goroutine, or nil if it is to end.
func (b *taskGroup) awaitWork() func() {
	defer b.idle.Add(-1)
	if b.idle.Add(1) > maxIdleTasks {
		return nil
	}
	select {
	case work := <-b.next:
		return work
	case <-b.ctx.Done():
		return nil
	}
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
