package live

import (
	"context"
	"runtime"
	"time"
)

// maxStartDelay bounds PaceStart on an edge whose CPU is saturated.
const maxStartDelay = 5 * time.Second

// startTurn is held by the one new viewer that waits in the scheduler's run queue. Like that, it is per process.
var startTurn = make(chan struct{}, 1)

// PaceStart waits until a new viewer may be sent the GOP cache. Viewers pass one at a time, each behind the goroutines
// that are runnable. Thousands of start bursts would otherwise stand in the run queue before the sources and the
// fan-out workers. The pace thus follows the spare CPU time, and a viewer that does not read holds up no other.
func PaceStart(ctx context.Context) {
	select {
	case startTurn <- struct{}{}:
		runtime.Gosched()
		<-startTurn
	case <-time.After(maxStartDelay):
	case <-ctx.Done():
	}
}
