package credentials

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/admission/addresses"
	"weir/proxy"
)

const (
	// hookFailures in a row, without an answer or to hookClients different clients, stop
	// all questions for hookPause; then one is asked.
	hookFailures      = 5
	hookClients       = 3
	hookProbeInterval = 2 * time.Second
	// hookUnready is how long after the last failure the hook counts as failing.
	// Without viewers nobody finds out that it is back: who sends them here only
	// when this node is ready must send some at last.
	hookUnreadyTTL = 10 * time.Second
	// hookTold is the least time between two lines about failures.
	hookWarnInterval = time.Minute
)

// hookHealth keeps questions from a hook that fails, and logs when that begins
// and ends. One viewer may know a question that makes a hook stumble: errors
// count only when several clients get them, and else only what no question is to
// blame for.
type hookBreaker struct {
	log *zap.Logger
	url string // for the log

	mu          sync.Mutex
	failures    int          // failures in a row
	unreachable int          // how many of them were errUnanswered
	clients     []netip.Addr // who had them, up to hookClients of them
	since       time.Time    // the first of them
	last        time.Time    // the last of them
	nextProbe   time.Time    // nobody asks before, while the hook is down
	lastWarned  time.Time    // the last line about a failure
	logRecovery bool         // that it is back
}

// mayAsk reports whether to ask now, which is then to be done: when the pause is
// over, only the first is told so.
func (h *hookBreaker) allowRequest(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.isDown() {
		return true
	}
	if now.Before(h.nextProbe) {
		return false
	}
	h.nextProbe = now.Add(hookProbeInterval)
	return true
}

// down needs mu.
func (h *hookBreaker) isDown() bool {
	return h.unreachable >= hookFailures || h.failures >= hookFailures && len(h.clients) == hookClients
}

// was tells how asking went on behalf of an address, and reports whether the hook
// is down.
func (h *hookBreaker) record(err error, from netip.Addr, now time.Time) (down bool) {
	var begins, ends bool
	h.mu.Lock()
	since := h.since
	if err == nil {
		ends, h.logRecovery = h.logRecovery, false
		h.failures, h.unreachable, h.clients = 0, 0, h.clients[:0]
	} else {
		begins = h.recordFailure(err, addresses.Client(from), now)
	}
	down = h.isDown()
	h.mu.Unlock()
	switch {
	case begins:
		h.log.Warn("the hook fails", zap.String("url", h.url), zap.Error(err))
	case ends:
		h.log.Info("the hook answers again", zap.String("url", h.url), zap.Duration("after", now.Sub(since)))
	}
	return down
}

// fails counts a failure, and reports whether it is to be logged. It needs mu.
func (h *hookBreaker) recordFailure(err error, c netip.Addr, now time.Time) bool {
	if h.failures++; h.failures == 1 {
		h.since = now
	}
	if isUnreachable(err) {
		h.unreachable++
	}
	if len(h.clients) < hookClients && !slices.Contains(h.clients, c) {
		h.clients = append(h.clients, c)
	}
	h.last, h.nextProbe = now, now.Add(hookProbeInterval)
	if h.logRecovery || !h.lastWarned.IsZero() && now.Sub(h.lastWarned) < hookWarnInterval {
		return false
	}
	h.lastWarned, h.logRecovery = now, true
	return true
}

// failing is nil while the hook is not down, or says since when.
func (h *hookBreaker) outageErr(now time.Time) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.isDown() || now.Sub(h.last) >= hookUnreadyTTL {
		return nil
	}
	return errors.New(h.describe())
}

// failed is Degraded from a failure to the next answer, and says since when.
func (h *hookBreaker) degradedErr() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failures == 0 {
		return nil
	}
	return proxy.Degraded(h.describe())
}

// fact needs mu.
func (h *hookBreaker) describe() string {
	return fmt.Sprintf("-admission.hook %s fails since %s", h.url, h.since.Format(time.RFC3339))
}
