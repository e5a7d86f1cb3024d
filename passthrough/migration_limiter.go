package passthrough

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"weir/proxy"
)

const (
	// maxMigrations limits how many migrations may run at once away from one origin, and how many toward one origin, so
	// that a failover does not overload the remaining origins. A migration takes four responses for video and
	// audio, so at 100 ms each, 160 viewers move per second.
	maxMigrations = 64
	// maxJitter is the longest random delay before a migration joins a full queue. Without it, sessions would migrate
	// in the order in which their origin dropped them.
	maxJitter = 500 * time.Millisecond
)

// A migrationLimiter limits concurrent migrations with one semaphore per origin and direction.
type migrationLimiter struct {
	mu       sync.Mutex
	byOrigin map[string]*originSemaphore
}

// An originSemaphore holds the slots for migrations from, or to, one origin.
type originSemaphore struct {
	tokens chan struct{}
	users  int // holders and waiters; guarded by migrationLimiter.mu
}

// acquire waits for a slot in the named semaphore and returns the function that releases it. It fails if ctx ends
// first.
func (l *migrationLimiter) acquire(ctx context.Context, name string) (leave func(), err error) {
	sem, ahead := l.ref(name)
	if ahead >= maxMigrations {
		proxy.Sleep(ctx, rand.N(min(maxJitter, time.Duration(ahead)*time.Millisecond)))
	}
	select {
	case sem.tokens <- struct{}{}:
		return func() { <-sem.tokens; l.unref(name, sem) }, nil
	case <-ctx.Done():
		l.unref(name, sem)
		return nil, ctx.Err()
	}
}

func (l *migrationLimiter) ref(name string) (sem *originSemaphore, ahead int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if sem = l.byOrigin[name]; sem == nil {
		sem = &originSemaphore{tokens: make(chan struct{}, maxMigrations)}
		l.byOrigin[name] = sem
	}
	sem.users++
	return sem, sem.users - 1
}

func (l *migrationLimiter) unref(name string, sem *originSemaphore) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if sem.users--; sem.users == 0 {
		delete(l.byOrigin, name)
	}
}

// acquireSlot waits for a slot in the named semaphore. releaseSlots releases all acquired slots.
func (m *sessionMigration) acquireSlot(ctx context.Context, name string) error {
	leave, err := m.old.relay.migrations.acquire(ctx, name)
	if err != nil {
		return &migrationError{reasonTimeout, err}
	}
	stop := context.AfterFunc(m.old.viewer.crashed, leave)
	m.releases = append(m.releases, func() {
		if stop() {
			leave()
		}
	})
	return nil
}

func (m *sessionMigration) releaseSlots() {
	for _, leave := range m.releases {
		leave()
	}
	m.releases = nil
}
