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
)

const (
	// maxWaiting is how many hashes may wait to be computed, maxWaitingEach how many of
	// them for one client: with wrong passwords he holds up himself, and the others
	// for as long as that many take.
	maxWaiting, maxWaitingPerClient = 64, 4
	// maxWait is how long each waits, if its viewer does.
	maxWait = 10 * time.Second
)

// hashing computes hashes that are dear on purpose, a few at a time, so that
// passwords leave CPUs for the media. Who waits gets his turn in the order in
// which they came.
type hashQueue struct {
	slots  chan struct{}
	log    *zap.Logger // for panics; may be nil
	shared *bart.Lite  // addresses that many viewers have in common: they wait as many as there is room for

	mu       sync.Mutex
	waiting  int
	byClient map[netip.Addr]int // how many of them are of a client; nobody with none
}

func newHashQueue(shared []netip.Prefix) *hashQueue {
	return &hashQueue{
		slots:  make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		shared: addresses.Table(shared), byClient: map[netip.Addr]int{},
	}
}

// matches compares when it is its turn. Its errors are errLeft, crowdedError and
// *proxy.Refusal.
func (h *hashQueue) matches(ctx context.Context, hash passwordHash, l basicLogin) (bool, error) {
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

// wait takes a slot.
func (h *hashQueue) wait(ctx context.Context, from netip.Addr) error {
	if err := h.enqueue(from); err != nil {
		return err
	}
	defer h.dequeue(addresses.Client(from))
	limit := time.NewTimer(maxWait)
	defer limit.Stop()
	select {
	case h.slots <- struct{}{}:
		return nil
	case <-limit.C:
		return refuseBusy("no time to verify a password")
	case <-ctx.Done():
		return errCanceled
	}
}

// queue counts one more who waits, until leave.
func (h *hashQueue) enqueue(from netip.Addr) error {
	c, shared := addresses.Client(from), h.shared.Contains(from.Unmap())
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.waiting >= maxWaiting:
		return refuseBusy("too many passwords to verify")
	case h.byClient[c] >= maxWaitingPerClient && !shared:
		return clientQueueFullError{c}
	}
	h.waiting++
	h.byClient[c]++
	return nil
}

func (h *hashQueue) dequeue(c netip.Addr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waiting--
	if h.byClient[c]--; h.byClient[c] == 0 {
		delete(h.byClient, c)
	}
}

// A crowdedError says that a client has enough of them waiting. It is no refusal
// yet: others may have asked for the same.
type clientQueueFullError struct{ client netip.Addr }

func (clientQueueFullError) Error() string { return "too many passwords of one client to verify" }

// busyHashing asks to come back, not all at the same time.
func refuseBusy(msg string) error {
	r := refuse(proxy.TooFast, msg)
	r.RetryAfter = time.Second + mathrand.N(4*time.Second)
	return r
}
