package shed

import (
	"container/list"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
)

const (
	// burstTimeout is the longest wait at an overloaded edge, since many players give up after 10 s. A crowd that fits
	// waits half as long again.
	burstTimeout = 8 * time.Second
	// standingTimeout replaces it in a standing queue, where a longer wait would only delay the refusal.
	standingTimeout = 2 * interval
	// A queue is standing for this long after a timeout, and once it has had no tokens for this long.
	standingInterval = 5 * time.Second

	maxWaiting = 1 << 16
	unlimited  = math.MaxInt / 2
)

// A Queue hands out tokens in the order of arrival. Like CoDel (RFC 8289), it absorbs a burst, but keeps a standing
// queue short.
type Queue struct {
	allFit    atomic.Bool // the edge can serve all callers, once it has had time to start them
	mayRefuse atomic.Bool // otherwise no wait times out

	mu         sync.Mutex
	tokens     int
	waiting    list.List // of waiter
	refilledAt time.Time // with at least one token
	refusedAt  time.Time
}

type waiter struct {
	since   time.Time
	granted chan struct{} // is closed to pass a token
}

// TryTake takes a token if that needs no wait.
func (q *Queue) TryTake() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.take()
}

func (q *Queue) take() bool {
	if q.tokens <= 0 {
		return false
	}
	q.tokens--
	return true
}

// Await waits for a token, and reports whether it has taken one. waited is the time already spent in another queue.
func (q *Queue) Await(ctx context.Context, waited time.Duration) bool {
	q.mu.Lock()
	hasToken := q.take()
	if hasToken || q.waiting.Len() >= maxWaiting {
		q.mu.Unlock()
		return hasToken
	}
	granted := make(chan struct{})
	place, timeout := q.waiting.PushBack(waiter{time.Now().Add(-waited), granted}), q.timeout()
	q.mu.Unlock()

	if timesOut(ctx, granted, max(timeout-waited, standingTimeout)) && q.allFit.Load() {
		timesOut(ctx, granted, timeout/2-max(waited-timeout, 0))
	}
	for isWaiting := true; isWaiting && !q.mayRefuse.Load(); {
		isWaiting = timesOut(ctx, granted, interval)
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if proxy.IsClosed(granted) {
		return true
	}
	q.waiting.Remove(place)
	if ctx.Err() == nil {
		q.refusedAt = time.Now()
	}
	return false
}

func timesOut(ctx context.Context, granted <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-granted:
	case <-ctx.Done():
	case <-time.After(timeout):
		return true
	}
	return false
}

func (q *Queue) timeout() time.Duration {
	if time.Since(q.refusedAt) < standingInterval || time.Since(q.refilledAt) > standingInterval {
		return standingTimeout
	}
	return burstTimeout
}

// Len returns the number of callers that are waiting.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiting.Len()
}

// longestWait returns for how long the first caller has been waiting.
func (q *Queue) longestWait() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting.Len() == 0 {
		return 0
	}
	return time.Since(q.waiting.Front().Value.(waiter).since)
}

// isRefusing reports whether a wait has recently timed out.
func (q *Queue) isRefusing() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return time.Since(q.refusedAt) < standingInterval
}

// refill replaces the remaining tokens.
func (q *Queue) refill(tokens int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if tokens > 0 {
		q.refilledAt = time.Now()
	}
	q.tokens = tokens
	q.grant()
}

// Refund returns a token that was taken at the given time, unless the tokens have been replaced since.
func (q *Queue) Refund(takenAt time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !takenAt.Before(q.refilledAt) && time.Since(q.refilledAt) < interval {
		q.tokens++
		q.grant()
	}
}

func (q *Queue) grant() {
	for q.waiting.Len() > 0 && q.take() {
		close(q.waiting.Remove(q.waiting.Front()).(waiter).granted)
	}
}
