package credentials

import (
	"context"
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
	// The auth hook counts as down after hookFailures consecutive failures, provided that they affected hookClients
	// different clients or that the hook was unreachable each time. While it is down, only one request per
	// hookProbeInterval is sent to it.
	hookFailures      = 5
	hookClients       = 3
	hookProbeInterval = 2 * time.Second
	// A load balancer sends no requests to an unready node, so the node probes an unreachable hook itself, at this
	// interval.
	hookSelfProbeInterval = 500 * time.Millisecond
	// hookUnreadyDelay is how long a hook has to fail before the node becomes unready. A restart takes less, and would
	// otherwise take all nodes from the load balancer at once.
	hookUnreadyDelay = 5 * time.Second
	// hookUnreadyTTL is how long the node stays unready after a failure that only requests of viewers show.
	hookUnreadyTTL = 5 * time.Second
	// hookWarnInterval is the minimum time between warnings about hook failures.
	hookWarnInterval = time.Minute
)

// A hookCircuitBreaker is a circuit breaker for the auth hook. It also logs the start and end of an outage. One viewer
// might craft requests that make the hook fail, so error responses open the breaker only if several clients get them.
type hookCircuitBreaker struct {
	log  *zap.Logger
	flag string // that configures the hook
	url  string // redacted, for logs

	failed chan struct{} // signals a failure while the hook is down; capacity 1

	mu          sync.Mutex
	failures    int          // consecutive failures
	unreachable int          // how many of those were errUnreachable
	clients     []netip.Addr // clients affected by them; at most hookClients
	since       time.Time    // time of the first of those failures
	last        time.Time    // time of the latest failure
	nextProbe   time.Time    // while the hook is down, no request is sent before this time
	lastWarned  time.Time
	logRecovery bool // a failure was logged, so log the next success
}

// allowRequest reports whether a request may be sent now. While the hook is down it returns true once per
// hookProbeInterval, and the caller must then send the request.
func (h *hookCircuitBreaker) allowRequest(now time.Time) bool {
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

// isDown reports whether the breaker is open. h.mu must be held.
func (h *hookCircuitBreaker) isDown() bool {
	return h.unreachable >= hookFailures || h.failures >= hookFailures && len(h.clients) == hookClients
}

// record records the outcome of a hook request for a client, and reports whether the hook is down.
func (h *hookCircuitBreaker) record(err error, from netip.Addr, now time.Time) (down bool) {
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
	if down {
		proxy.Notify(h.failed)
	}
	switch {
	case begins:
		h.log.Warn("auth hook is failing", zap.String("url", h.url), zap.Error(err))
	case ends:
		h.log.Info("auth hook has recovered", zap.String("url", h.url), zap.Duration("after", now.Sub(since)))
	}
	return down
}

// recordFailure counts a failure, and reports whether to log it. h.mu must be held.
func (h *hookCircuitBreaker) recordFailure(err error, c netip.Addr, now time.Time) bool {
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

// runProbes calls probe after each failure of a hook that is down, until it succeeds or ctx is done.
func (h *hookCircuitBreaker) runProbes(ctx context.Context, probe func(context.Context) (isReachable bool)) {
	for proxy.Wait(ctx, h.failed) {
		wasUnreachable := false
		for ctx.Err() == nil && !probe(ctx) && h.recordFailedProbe(time.Now()) {
			wasUnreachable = true
			proxy.Sleep(ctx, hookSelfProbeInterval)
		}
		if wasUnreachable {
			h.recordReturn()
		}
	}
}

// recordFailedProbe extends an outage, and reports whether there still is one.
func (h *hookCircuitBreaker) recordFailedProbe(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last = now
	return h.isDown()
}

// recordReturn makes the node ready, and lets the next request show whether the hook works again.
func (h *hookCircuitBreaker) recordReturn() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.since, h.last, h.nextProbe = time.Now(), time.Time{}, time.Time{}
}

// isOpen reports whether the hook is down, and has failed within hookUnreadyTTL.
func (h *hookCircuitBreaker) isOpen(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.isDown() && now.Sub(h.last) < hookUnreadyTTL
}

// outageErr returns an error if it has also failed for hookUnreadyDelay.
func (h *hookCircuitBreaker) outageErr(now time.Time) error {
	isOpen := h.isOpen(now)
	h.mu.Lock()
	defer h.mu.Unlock()
	if !isOpen || h.last.Sub(h.since) < hookUnreadyDelay {
		return nil
	}
	return errors.New(h.describe())
}

// degradedErr returns proxy.DegradedError if the latest hook request failed.
func (h *hookCircuitBreaker) degradedErr() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failures == 0 {
		return nil
	}
	return proxy.DegradedError(h.describe())
}

// describe returns the readiness message for a failing hook. h.mu must be held.
func (h *hookCircuitBreaker) describe() string {
	return fmt.Sprintf("%s %s has been failing since %s", h.flag, h.url, h.since.Format(time.RFC3339))
}
