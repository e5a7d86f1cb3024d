package relay

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"weir/proxy"
)

// A cannotMove is why sessions do not move. Reasons are a small fixed set.
type migrationError struct {
	reason string
	err    error // what happened; may be nil
}

// Error implements error.
func (e *migrationError) Error() string {
	if e.err == nil {
		return e.reason
	}
	return fmt.Sprintf("%s: %v", e.reason, e.err)
}

// Unwrap returns what happened.
func (e *migrationError) Unwrap() error { return e.err }

// Reasons for which sessions do not move.
const (
	reasonDisabled    = "off"         // not wished for such streams
	reasonUnknown     = "unknown"     // what was asked for has not been seen, or is too long to be kept
	reasonCredentials = "credentials" // the viewer's own, which hold for one origin
	reasonEncrypted   = "encrypted"   // nobody here can renumber the packets
	reasonBackChannel = "back-channel"
	reasonPosition    = "position"    // unknown, or not at normal speed
	reasonEnded       = "ended"       // the stream
	reasonNoOrigin    = "no-origin"   // no other one can be reached
	reasonSDPMismatch = "description" // it has another stream
	reasonRefused     = "refused"     // it does not want to
	reasonTimeout     = "slow"
	reasonViewerGone  = "gone" // the viewer, meanwhile
)

// reasonToStay is why the leg's sessions cannot move, "" if they can; mu is held.
func (uc *upstreamConn) sdpMigrationBlocker() string {
	kind := "live"
	if uc.sdp != nil && uc.sdp.IsVOD() {
		kind = "vod"
	}
	switch {
	case !uc.relay.opts.Failover.Has(kind):
		return reasonDisabled
	case uc.sdp == nil || uc.describeRequest == nil:
		return reasonUnknown
	case uc.sdp.BackChannel():
		return reasonBackChannel
	case uc.viewerDigest && !uc.hasCredentials:
		return reasonCredentials
	}
	for _, s := range uc.sessions {
		if why := s.migrationBlocker(); why != "" {
			return why
		}
	}
	return ""
}

// length is what the description says of where the stream begins and ends.
func (uc *upstreamConn) sdpRange() string {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	if uc.sdp == nil {
		return ""
	}
	return uc.sdp.Range()
}

// strand lets the viewer go, whose sessions are nowhere, so that he knows.
func (uc *upstreamConn) failSessions(err error) {
	uc.mu.Lock()
	waiting, sessions, cause := uc.parked, len(uc.sessions), uc.err
	uc.parked, uc.migrating = nil, false
	uc.mu.Unlock()
	for _, ex := range waiting {
		if ex.session != nil && sessions == 0 {
			cause = &proxy.Refusal{Reason: proxy.NoSession} // it has been ended
		}
		uc.complete(ex, exchangeResult{err: cause})
	}
	if sessions == 0 {
		return
	}
	var s *migrationError
	if errors.As(err, &s) && s.reason != reasonViewerGone {
		uc.relay.metrics.moveFailed(s.reason)
		uc.log.Info("sessions end with their origin", zap.NamedError("cause", cause), zap.NamedError("why", err), zap.Int("sessions", sessions))
	}
	uc.viewer.abort("the origin's connection has ended")
	uc.endSessions("the origin's connection has ended")
}
