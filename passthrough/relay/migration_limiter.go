package relay

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// maxMoves is how many sessions' moves are at work at once from one origin, and
	// to one: that which is left is not to die of those that come.
	maxMigrations = 8
	// maxJitter is by how much a move waits at most before it waits for its turn, when
	// many begin at once: else they would come in the order in which they were lost,
	// which is that in which their origin dropped them.
	maxJitter = 500 * time.Millisecond
)

// A moveTurns has those who move wait for their turn, by the name of an origin.
type migrationLimiter struct {
	mu       sync.Mutex
	byOrigin map[string]*originSemaphore
}

// An originTurns is the moves from, or to, one origin.
type originSemaphore struct {
	tokens chan struct{}
	users  int // who hold a token, or wait for one; moveTurns.mu
}

// enter waits for a turn, which leave ends. It errs when ctx ends first.
func (l *migrationLimiter) acquire(ctx context.Context, name string) (leave func(), err error) {
	sem, ahead := l.ref(name)
	if ahead >= maxMigrations {
		jitter := time.NewTimer(rand.N(min(maxJitter, time.Duration(ahead)*time.Millisecond)))
		defer jitter.Stop()
		select {
		case <-jitter.C:
		case <-ctx.Done():
		}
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

// awaitTurn waits for a turn; release gives back all that were had.
func (m *migration) acquireSlot(ctx context.Context, name string) error {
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

func (m *migration) releaseSlots() {
	for _, leave := range m.releases {
		leave()
	}
	m.releases = nil
}
