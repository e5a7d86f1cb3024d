package credentials

import (
	"context"
	mathrand "math/rand/v2"
	"net/netip"
	"runtime"
	"sync"
	"time"

	"github.com/gaissmai/bart"
	"go.uber.org/zap"

	"weir/admission/addresses"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

const (
	// Limits on queued password checks, in total and per client. A client that guesses passwords delays others by at
	// most maxWaitingPerClient hash computations.
	maxWaiting, maxWaitingPerClient = 64, 4
	// maxWait is the longest time that a password check waits in the queue.
	maxWait = 10 * time.Second
)

// A passwordHashLimiter limits concurrent password hashing to half of the CPUs, so that logins cannot starve media
// delivery. Waiting checks run in FIFO order.
type passwordHashLimiter struct {
	slots  chan struct{}
	log    *zap.Logger // for panics; may be nil
	shared *bart.Lite  // trusted proxies; exempt from maxWaitingPerClient

	mu       sync.Mutex
	waiting  int
	byClient map[netip.Addr]int // waiting checks per client; no zero entries
}

func newPasswordHashLimiter(shared []netip.Prefix) *passwordHashLimiter {
	return &passwordHashLimiter{
		slots:  make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		shared: addresses.Table(shared), byClient: map[netip.Addr]int{},
	}
}

// matches waits for a free worker slot and then checks the password. Errors are errCanceled, clientQueueFullError or
// *proxy.Refusal.
func (h *passwordHashLimiter) matches(ctx context.Context, hash passwordHash, l basicLogin) (bool, error) {
	select {
	case h.slots <- struct{}{}:
	default:
		if err := h.wait(ctx, l.from); err != nil {
			return false, err
		}
	}
	defer func() { <-h.slots }()
	return hash.matches(l.password), nil
}

// wait blocks until it has acquired one of h.slots.
func (h *passwordHashLimiter) wait(ctx context.Context, from netip.Addr) error {
	if err := h.enqueue(from); err != nil {
		return err
	}
	defer h.dequeue(addresses.Client(from))
	select {
	case h.slots <- struct{}{}:
		return nil
	case <-time.After(maxWait):
		return refuseBusy("password check timed out in the queue")
	case <-ctx.Done():
		return errCanceled
	}
}

// enqueue counts a waiting check until dequeue is called, or fails if the queue is full.
func (h *passwordHashLimiter) enqueue(from netip.Addr) error {
	c, shared := addresses.Client(from), h.shared.Contains(from.Unmap())
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.waiting >= maxWaiting:
		return refuseBusy("too many pending password checks")
	case h.byClient[c] >= maxWaitingPerClient && !shared:
		return clientQueueFullError{c}
	}
	h.waiting++
	h.byClient[c]++
	return nil
}

func (h *passwordHashLimiter) dequeue(c netip.Addr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waiting--
	if h.byClient[c]--; h.byClient[c] == 0 {
		delete(h.byClient, c)
	}
}

// A clientQueueFullError reports that a client already has maxWaitingPerClient password checks queued. It is not a
// proxy.Refusal, because other clients may share the same check and must not be refused with it.
type clientQueueFullError struct{ client netip.Addr }

func (clientQueueFullError) Error() string {
	return "too many pending password checks from this client"
}

// refuseBusy returns a refusal with a random Retry-After of 1 to 5 seconds.
func refuseBusy(msg string) error {
	return &proxy.Refusal{
		Reason: proxy.TooFast, RetryAfter: time.Second + mathrand.N(4*time.Second), Err: outcome.GuessError(msg),
	}
}
