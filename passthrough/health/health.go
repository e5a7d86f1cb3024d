// Package health implements active and passive health checks. A [Probe] checks a server once. A [Health] combines the
// results of probes, dials and sessions into one of four states. Edges use both for origins, and agents use them for
// local services.
//
// The package has no goroutines or locks. Callers schedule the probes, serialize access and pass in the time.
package health

import (
	"math/rand/v2"
	"time"
)

// The health states of an origin.
const (
	Idle    = "idle" // not tried yet; treated as up
	Up      = "up"
	Down    = "down"    // a dial failed, or several probes did
	Ejected = "ejected" // reachable, but temporarily excluded after failed sessions
)

const (
	// MaxFailures is the number of consecutive failures that eject an origin. One failure is not enough, even a stall:
	// a single stalled stream is more often the publisher's fault than the server's. Each failure triggers a probe
	// instead, which quickly detects a dead server.
	MaxFailures = 3
	// FailureWindow is how long a failure counts toward MaxFailures.
	FailureWindow = 30 * time.Second
	// sessionsPerFailure is the number of working sessions that outweigh one failure. Without it, one bad stream among
	// hundreds of long-lived good ones would eject the origin repeatedly.
	sessionsPerFailure = 10

	baseEjectionTime      = 5 * time.Second // doubles with each ejection
	maxEjectionTime       = 5 * time.Minute
	ejectionDecayInterval = time.Minute // time without failures that cancels one past ejection
)

// Health is the health state machine of one origin. Callers pass in the current time. The zero value is in the state
// Idle.
type Health struct {
	Known              bool // the origin has been probed or dialed
	Down               bool
	hasPassed          bool      // a probe
	Good, failedProbes int       // consecutive successful and failed probes
	Strikes            int       // consecutive failed sessions or requests
	lastFailure        time.Time // time of the last failed session or request
	ejectedUntil       time.Time // zero if not ejected
	Undialed           bool      // down or ejected because it cannot be dialed
	ejections          int       // recent ejections; sets the length of the next one
	healthySince       time.Time // start of the current period without failures
	Recovered          time.Time // time of the last recovery; zero if none
}

// State returns Idle, Up, Down or Ejected.
func (h *Health) State() string {
	switch {
	case h.Down:
		return Down
	case !h.ejectedUntil.IsZero():
		return Ejected
	case h.Known:
		return Up
	}
	return Idle
}

// Usable reports whether the origin may receive new sessions.
func (h *Health) Usable() bool { return !h.Down && h.ejectedUntil.IsZero() }

// EndEjection ends the current ejection if it has expired.
func (h *Health) EndEjection(now time.Time) {
	if !h.ejectedUntil.IsZero() && !now.Before(h.ejectedUntil) {
		h.Recovered, h.ejectedUntil, h.Undialed = h.ejectedUntil, time.Time{}, false
	}
}

// DialFailed records a failed dial. A probed origin stays down until its probes succeed. An origin without probes is
// ejected instead, so that it returns after a while.
func (h *Health) DialFailed(now time.Time, probed bool) {
	h.Known, h.Good = true, 0
	switch {
	case probed:
		h.Down, h.Undialed = true, true
	case h.ejectedUntil.IsZero():
		h.eject(now)
		h.Undialed = true
	}
}

// DialWorked records a successful dial for a viewer. An origin that was unreachable recovers at once. One that accepts
// connections but fails probes or sessions does not.
func (h *Health) DialWorked(now time.Time) {
	h.Known = true
	switch {
	case !h.Undialed:
	case h.Down:
		h.markUp(now)
	default:
		h.ejectedUntil, h.Undialed, h.Recovered = time.Time{}, false, now
	}
}

// markUp records that the origin has recovered. It also ends any current ejection and does not count it toward the next
// one's length, because the sessions that one crash ended amount to a single failure.
func (h *Health) markUp(now time.Time) {
	h.Down, h.Undialed, h.Good, h.failedProbes, h.Strikes, h.Recovered = false, false, 0, 0, 0, now
	if !h.ejectedUntil.IsZero() {
		h.ejectedUntil, h.ejections, h.healthySince = time.Time{}, max(0, h.ejections-1), now
	}
}

// Probed records the result of a probe. dialed reports whether the probe was able to connect.
func (h *Health) Probed(ok, dialed bool, now time.Time, rise, fall int) {
	h.Known = true
	if !ok {
		h.Good = 0
		h.failedProbes++
		if h.Down = h.Down || h.failedProbes >= fall; h.Down {
			h.Undialed = !dialed
		}
		return
	}
	h.failedProbes, h.hasPassed = 0, true
	h.Good++
	if h.Down && h.Good >= rise {
		h.markUp(now)
	}
}

// IsFailingProbes reports whether the last probe failed, which may not have been enough to mark the origin down.
func (h *Health) IsFailingProbes() bool { return h.failedProbes > 0 }

// HasOnlyFailed reports whether the origin has failed a probe, and passed none.
func (h *Health) HasOnlyFailed() bool { return h.failedProbes > 0 && !h.hasPassed }

// NextInterval returns the delay until the next probe: interval, or a fifth of it while probes fail. It adds 10% jitter
// so that the probes of different edges and origins do not synchronize.
func (h *Health) NextInterval(interval time.Duration) time.Duration {
	d := interval
	if h.Down || h.failedProbes > 0 {
		d = min(d, max(d/5, MinProbeInterval))
	}
	return time.Duration(float64(d) * (0.9 + 0.2*rand.Float64()))
}

// Failed records a failed session or request and reports whether that ejected the origin. sessions is the number of
// sessions that still work, and mayEject reports whether the pool can spare the origin.
func (h *Health) Failed(now time.Time, sessions int, mayEject bool) (ejected bool) {
	h.Known = true
	if now.Sub(h.lastFailure) > FailureWindow {
		h.Strikes = 0
	}
	h.Strikes++
	h.lastFailure = now
	h.decayEjections(now)
	if h.Strikes < max(MaxFailures, sessions/sessionsPerFailure) || !mayEject || !h.Usable() {
		return false
	}
	h.eject(now)
	return true
}

// Succeeded records a successful request, which resets the count of consecutive failures.
func (h *Health) Succeeded() { h.Known, h.Strikes = true, 0 }

func (h *Health) eject(now time.Time) {
	h.decayEjections(now)
	d := maxEjectionTime
	if h.ejections < 6 { // 5 s << 6 exceeds the maximum of 5 min
		d = baseEjectionTime << h.ejections
	}
	h.ejections++
	h.Strikes = 0
	h.ejectedUntil = now.Add(d)
	h.healthySince = h.ejectedUntil
}

// decayEjections lowers the count of recent ejections by one for each minute without a failure, which shortens the next
// ejection.
func (h *Health) decayEjections(now time.Time) {
	good := now.Sub(h.healthySince)
	if good < 0 {
		return // still ejected
	}
	h.ejections = max(0, h.ejections-int(good/ejectionDecayInterval))
	h.healthySince = now
}

// WeightFactor returns the fraction of its configured weight that the origin receives. It ramps from 0.1 to 1 during
// slowStart after a recovery, and is 1 at startup.
func (h *Health) WeightFactor(now time.Time, slowStart time.Duration) float64 {
	since := now.Sub(h.Recovered)
	if h.Recovered.IsZero() || since >= slowStart {
		return 1
	}
	return 0.1 + 0.9*float64(since)/float64(slowStart)
}
