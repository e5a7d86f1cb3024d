package httpclient

import (
	"sync/atomic"
	"time"
)

const (
	// A request is hedged after HedgeFactor times the origin's typical latency, but no sooner than MinHedgeDelay. Lower
	// values duplicate requests on every hiccup; higher ones keep viewers waiting for a stalled origin.
	MinHedgeDelay = time.Second
	HedgeFactor   = 5

	// A response body counts as stalled when a read blocks for stallFactor times the longest pause seen in this or
	// other files from the origin. That timeout is clamped between MinStallTimeout and MaxStallTimeout. The minimum
	// doubles after each stall, so that a shared network problem does not bounce the download between origins. Only
	// static files are timed, and they have no reason to pause: bodies that wait for live media have no Content-Length
	// and are never resumed.
	MinStallTimeout = time.Second
	stallFactor     = 5
	MaxStallTimeout = 10 * time.Second
)

// StallTimeout returns how long a read of a body may block, given the longest known pause and the stalls so far.
func StallTimeout(pause time.Duration, stalls int) time.Duration {
	return min(max(MinStallTimeout<<min(stalls, 4), stallFactor*pause), MaxStallTimeout)
}

// A Latency is a decaying maximum of recent latencies. A larger sample takes effect at once and decays
// over a few dozen smaller ones. Concurrent updates may be lost.
type Latency struct{ ns atomic.Int64 }

// Observe adds a sample.
func (e *Latency) Observe(d time.Duration) {
	old := e.ns.Load()
	e.ns.Store(max(int64(d), old-old/32))
}

// Peak returns the estimate.
func (e *Latency) Peak() time.Duration { return time.Duration(e.ns.Load()) }

// Threshold returns the latency above which a request counts as slow, between MinHedgeDelay and limit.
func (e *Latency) Threshold(limit time.Duration) time.Duration {
	return min(max(MinHedgeDelay, HedgeFactor*e.Peak()), limit)
}

// StreamThreshold is Threshold for a playlist or segment. A player has only seconds of buffer, and one late response at
// the end of a stall must not multiply the wait for the next, so it exceeds the estimate by at most MinHedgeDelay.
func (e *Latency) StreamThreshold(limit time.Duration) time.Duration {
	return min(e.Threshold(limit), e.Peak()+MinHedgeDelay)
}
