package pull

import (
	"time"

	"weir/splitter/internal/live"
)

// An IPTV relay that repackages HLS sends each segment at once, and would repeat the last ones on a new connection. A
// continuous source without an alternative may therefore be silent for Config.BurstTimeout, unless it has proved
// steady. A peer edge makes these decisions for its own source.

// A cadenceClass is what a feed's connections to one origin have shown.
type cadenceClass int

const (
	unknownCadence cadenceClass = iota
	steadyCadence
	replaysMedia // final, so that a relay which bursts only at times is not dropped at each of them
)

// learnCadence keeps the connection's findings for later connections to its origin.
func (s *upstreamSession) learnCadence() {
	found, known := s.cadence.Status(), s.sup.cadences
	switch {
	case found.HasReplayed:
		known[s.link.Origin] = replaysMedia
	case found.IsSteady && known[s.link.Origin] == unknownCadence:
		known[s.link.Origin] = steadyCadence
	case found.IsOneBurst && known[s.link.Origin] == steadyCadence:
		// It has turned bursty, and would be dropped after each burst until the feed gives up.
		known[s.link.Origin] = unknownCadence
	}
}

// bursts returns how the pauses of the source are treated.
func (s *upstreamSession) bursts() live.Bursts {
	isLone := s.mayBurst && (s.isPeer() || !s.hasAlternative())
	if !isLone {
		return live.Bursts{}
	}
	isSteady := s.sup.cadences[s.link.Origin] == steadyCadence
	if peer := s.features.Probing; peer != nil { // its pacing hides the bursts from this edge
		isSteady = peer.IsSteady()
	}
	return live.Bursts{AreAllowed: true, IsSteady: isSteady, LongestPause: s.cadence.Status().LongestPause}
}

// isAwaitingBurst reports whether the source's silence, if any, may be the pause between two bursts. A peer edge must
// keep responding meanwhile, so that a dead one gets no more time than usual.
func (s *upstreamSession) isAwaitingBurst(now time.Time) bool {
	bursts, timeout := s.bursts(), s.sup.cfg.Timeout
	if !bursts.IsSteady {
		timeout = max(timeout, s.sup.cfg.BurstTimeout)
	}
	silence := min(s.cadence.Status().Silence, now.Sub(s.watchedSince))
	if !bursts.AreAllowed || silence > timeout {
		return false
	}
	peer := s.features.Probing
	return peer == nil || now.Sub(peer.LastResponse()) <= minPeerStall
}
