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
	maxMoves = 8
	// maxJitter is by how much a move waits at most before it waits for its turn, when
	// many begin at once: else they would come in the order in which they were lost,
	// which is that in which their origin dropped them.
	maxJitter = 500 * time.Millisecond
)

// A moveTurns has those who move wait for their turn, by the name of an origin.
type moveTurns struct {
	mu       sync.Mutex
	byOrigin map[string]*originTurns
}

// An originTurns is the moves from, or to, one origin.
type originTurns struct {
	tokens chan struct{}
	users  int // who hold a token, or wait for one; moveTurns.mu
}

// enter waits for a turn, which leave ends. It errs when ctx ends first.
func (q *moveTurns) enter(ctx context.Context, name string) (leave func(), err error) {
	l, ahead := q.join(name)
	if ahead >= maxMoves {
		jitter := time.NewTimer(rand.N(min(maxJitter, time.Duration(ahead)*time.Millisecond)))
		defer jitter.Stop()
		select {
		case <-jitter.C:
		case <-ctx.Done():
		}
	}
	select {
	case l.tokens <- struct{}{}:
		return func() { <-l.tokens; q.part(name, l) }, nil
	case <-ctx.Done():
		q.part(name, l)
		return nil, ctx.Err()
	}
}

func (q *moveTurns) join(name string) (l *originTurns, ahead int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if l = q.byOrigin[name]; l == nil {
		l = &originTurns{tokens: make(chan struct{}, maxMoves)}
		q.byOrigin[name] = l
	}
	l.users++
	return l, l.users - 1
}

func (q *moveTurns) part(name string, l *originTurns) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if l.users--; l.users == 0 {
		delete(q.byOrigin, name)
	}
}

// awaitTurn waits for a turn; release gives back all that were had.
func (m *move) awaitTurn(ctx context.Context, name string) error {
	leave, err := m.old.r.moveTurns.enter(ctx, name)
	if err != nil {
		return &cannotMove{staySlow, err}
	}
	stop := context.AfterFunc(m.old.conn.crashed, leave)
	m.leave = append(m.leave, func() {
		if stop() {
			leave()
		}
	})
	return nil
}

func (m *move) release() {
	for _, leave := range m.leave {
		leave()
	}
	m.leave = nil
}
