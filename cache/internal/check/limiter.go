package check

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"weir/proxy"
)

const (
	// MaxPerPool bounds the checks in flight at the origins of one path. It is well below the 768 connections of
	// Debian's nginx, and allows 1,280 checks a second at a round trip of 100 ms.
	MaxPerPool = 128
	// MaxPerClient bounds those of one address, so that an origin that delays its refusals stays free for the others.
	MaxPerClient = 32
	// maxWaitingPerClient bounds the checks of one address that wait for their turn.
	maxWaitingPerClient = 1024
	// answerTTL is for how long after an answer a pool counts as working on checks.
	answerTTL = 3 * time.Second
)

var errTooManyChecks = errors.New("too many checks for one client")

// A Limiter makes checks wait for their turn. The zero value is ready for use.
type Limiter struct {
	mu     sync.Mutex
	queues map[queueKey]*queue // those in use
	pools  map[string]poolState
}

// A poolState is what checks have shown about a pool.
type poolState struct{ pausedUntil, answeredAt, failedAt time.Time }

// A queueKey names a pool of origins, or one client's share of it.
type queueKey struct {
	pool   string
	client netip.Addr
}

type queue struct {
	slots *semaphore.Weighted
	users int
}

// Acquire waits until a check for a client may be sent to a pool. client is the zero value for the edge itself.
func (l *Limiter) Acquire(ctx context.Context, pool string, client netip.Addr) (release func(), err error) {
	releaseClient := func() {}
	if client.IsValid() {
		if releaseClient, err = l.acquire(ctx, queueKey{pool, client}, MaxPerClient); err != nil {
			return nil, err
		}
	}
	releasePool, err := l.acquire(ctx, queueKey{pool: pool}, MaxPerPool)
	if err != nil {
		releaseClient()
		return nil, err
	}
	for wait := l.pauseLeft(pool); wait > 0 && proxy.Sleep(ctx, wait); {
		wait = l.pauseLeft(pool)
	}
	return func() {
		releasePool()
		releaseClient()
	}, nil
}

func (l *Limiter) acquire(ctx context.Context, k queueKey, size int64) (release func(), err error) {
	q := l.join(k, size)
	if q == nil {
		return nil, errTooManyChecks
	}
	if err := q.slots.Acquire(ctx, 1); err != nil {
		l.leave(k, q)
		return nil, err
	}
	return func() {
		q.slots.Release(1)
		l.leave(k, q)
	}, nil
}

func (l *Limiter) join(k queueKey, size int64) *queue {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queues == nil {
		l.queues = map[queueKey]*queue{}
	}
	q := l.queues[k]
	if q == nil {
		q = &queue{slots: semaphore.NewWeighted(size)}
		l.queues[k] = q
	}
	if k.client.IsValid() && q.users >= MaxPerClient+maxWaitingPerClient {
		return nil
	}
	q.users++
	return q
}

func (l *Limiter) leave(k queueKey, q *queue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q.users--
	if q.users == 0 {
		delete(l.queues, k)
	}
}

// Pause holds the checks at a pool back, so that its rate limit is left to the fills.
func (l *Limiter) Pause(pool string, until time.Time) {
	l.update(pool, func(s *poolState) {
		if until.After(s.pausedUntil) {
			s.pausedUntil = until
		}
	})
}

// Record records the end of a check at a pool.
func (l *Limiter) Record(pool string, isAnswered bool) {
	l.update(pool, func(s *poolState) {
		if isAnswered {
			s.answeredAt = time.Now()
		} else {
			s.failedAt = time.Now()
		}
	})
}

// IsAnswering reports whether a pool has just answered a check.
func (l *Limiter) IsAnswering(pool string) bool {
	return time.Since(l.stateOf(pool).answeredAt) < answerTTL
}

// IsLimited reports whether it has just answered some, and failed others.
func (l *Limiter) IsLimited(pool string) bool {
	return l.IsAnswering(pool) && time.Since(l.stateOf(pool).failedAt) < answerTTL
}

func (l *Limiter) pauseLeft(pool string) time.Duration {
	return time.Until(l.stateOf(pool).pausedUntil)
}

func (l *Limiter) stateOf(pool string) poolState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pools[pool]
}

func (l *Limiter) update(pool string, change func(*poolState)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pools == nil {
		l.pools = map[string]poolState{}
	}
	s := l.pools[pool]
	change(&s)
	l.pools[pool] = s
}
