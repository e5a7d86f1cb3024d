// Package health finds out how a server is, and keeps what is known of it. A Probe asks a server; a Health puts
// together what probes, dials and viewers tell, as one of four states. Edges use both for their origins, and agents
// for the services of theirs.
//
// Nothing here has goroutines or locks of its own: who owns a Probe or a Health says when it is asked, and tells the
// time.
package health

import (
	"math/rand/v2"
	"time"
)

// What is believed of an origin.
const (
	Idle    = "idle"    // nothing is known yet: as good as up
	Up      = "up"      //
	Down    = "down"    // a dial or enough probes failed
	Ejected = "ejected" // it answers, but badly: no viewers for a while
)

const (
	// StrikesOut is how many failures in a row eject an origin. One is not
	// enough, silence included: a single stream that went silent is its
	// publisher's fault more often than its server's. A failure asks for a probe
	// instead, which sees in no time whether the server is gone.
	MaxFailures = 3
	// StrikeAge is how long a failure counts.
	FailureWindow = 30 * time.Second
	// strikeShare is how many sessions that go on outweigh a failure: else one
	// bad stream among hundreds of good ones that last for hours would eject
	// their origin again and again.
	sessionsPerFailure = 10

	baseEjectionTime      = 5 * time.Second // doubled each time
	maxEjectionTime       = 5 * time.Minute
	ejectionDecayInterval = time.Minute // of good time for each ejection
)

// A Health is what is known of one origin, a state machine that its callers tell
// the time. The zero value knows nothing.
type Health struct {
	Known              bool // it has been tried
	Down               bool
	Good, failedProbes int       // probes in a row
	Strikes            int       // failures in a row
	lastFailure        time.Time // the last of them
	ejectedUntil       time.Time // ejected until then; zero if not
	Undialed           bool      // down or ejected, and no dial has worked since
	ejections          int       // not forgiven yet
	healthySince       time.Time // when good time began
	Recovered          time.Time // when it last came back; zero if never
}

// State is one word for it: idle, up, down or ejected.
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

// Usable reports whether viewers may be sent there.
func (h *Health) Usable() bool { return !h.Down && h.ejectedUntil.IsZero() }

// EndEjection ends an ejection whose time is over.
func (h *Health) EndEjection(now time.Time) {
	if !h.ejectedUntil.IsZero() && !now.Before(h.ejectedUntil) {
		h.Recovered, h.ejectedUntil, h.Undialed = h.ejectedUntil, time.Time{}, false
	}
}

// DialFailed takes the origin down until probes bring it up again; without probes
// only time can.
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

// DialWorked is told of connections made for viewers. What could not be dialed
// and now is, as a last resort, has come back; what accepts connections but fails
// probes or viewers has not.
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

// rise begins another life. What died took its sessions along, and these its good name:
// that is no more than one failure.
func (h *Health) markUp(now time.Time) {
	h.Down, h.Undialed, h.Good, h.failedProbes, h.Strikes, h.Recovered = false, false, 0, 0, 0, now
	if !h.ejectedUntil.IsZero() {
		h.ejectedUntil, h.ejections, h.healthySince = time.Time{}, max(0, h.ejections-1), now
	}
}

// Probed is told of a probe, and whether that could dial.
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
	h.failedProbes = 0
	h.Good++
	if h.Down && h.Good >= rise {
		h.markUp(now)
	}
}

// Pause is the time to the next probe: a fifth of the usual one while probes fail, within 10 % so that edges and
// origins do not fall into step.
func (h *Health) NextInterval(interval time.Duration) time.Duration {
	d := interval
	if h.Down || h.failedProbes > 0 {
		d = min(d, max(d/5, MinProbeInterval))
	}
	return time.Duration(float64(d) * (0.9 + 0.2*rand.Float64()))
}

// Failed counts a failure of a viewer's session or request, and reports whether
// it is one too many beside those that go on; mayEject says whether the pool can
// do without the origin.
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

// Worked ends a row of failures.
func (h *Health) Succeeded() { h.Known, h.Strikes = true, 0 }

func (h *Health) eject(now time.Time) {
	h.decayEjections(now)
	d := maxEjectionTime
	if h.ejections < 6 { // 5 s doubled six times is more than 5 min
		d = baseEjectionTime << h.ejections
	}
	h.ejections++
	h.Strikes = 0
	h.ejectedUntil = now.Add(d)
	h.healthySince = h.ejectedUntil
}

// forgive takes one ejection off for each minute without a failure.
func (h *Health) decayEjections(now time.Time) {
	good := now.Sub(h.healthySince)
	if good < 0 {
		return // still ejected
	}
	h.ejections = max(0, h.ejections-int(good/ejectionDecayInterval))
	h.healthySince = now
}

// Share is the part of its weight that an origin gets: from a tenth to all of it
// after it has come back, all of it from the start.
func (h *Health) WeightFactor(now time.Time, slowStart time.Duration) float64 {
	since := now.Sub(h.Recovered)
	if h.Recovered.IsZero() || since >= slowStart {
		return 1
	}
	return 0.1 + 0.9*float64(since)/float64(slowStart)
}
