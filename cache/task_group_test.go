package cache

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"
)

// No task waits for another, whether its goroutine is new or reused, and few goroutines stay.
func TestTasksRunConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tasks = 3 * maxIdleTasks
		g := newTaskGroup(zap.NewNop())
		defer g.stop()
		for range 2 {
			var running atomic.Int32
			release := make(chan struct{})
			for range tasks {
				g.spawn(func() {
					running.Add(1)
					<-release
				})
			}
			synctest.Wait()
			started := running.Load()
			close(release)
			synctest.Wait()
			if started != tasks || g.idle.Load() != maxIdleTasks {
				t.Errorf("%d of %d tasks ran at once, and %d goroutines are idle", started, tasks, g.idle.Load())
			}
		}
	})
}
