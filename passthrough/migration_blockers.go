package passthrough

import (
	"errors"
	"fmt"
	"io"
	"syscall"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

// A migrationError explains why sessions cannot fail over. reason is one of a few constants and is used as a metric
// label.
type migrationError struct {
	reason string
	err    error // underlying error; may be nil
}

func (e *migrationError) Error() string {
	if e.err == nil {
		return e.reason
	}
	return fmt.Sprintf("%s: %v", e.reason, e.err)
}

func (e *migrationError) Unwrap() error { return e.err }

// Reasons why sessions cannot fail over.
const (
	reasonDisabled    = "off"         // -origin.failover excludes this kind of stream
	reasonUnknown     = "unknown"     // a request to replay was not seen, or was too large to save
	reasonCredentials = "credentials" // the viewer's credentials are valid for one origin only
	reasonEncrypted   = "encrypted"   // SRTP packets cannot be renumbered
	reasonBackChannel = "back-channel"
	reasonPosition    = "position"    // the playback position or speed is unknown
	reasonEnded       = "ended"       // the stream has reached its end
	reasonNoOrigin    = "no-origin"   // no other origin is reachable
	reasonSDPMismatch = "description" // the other origin has a different stream
	reasonRefused     = "refused"     // the other origin rejected a request
	reasonTimeout     = "slow"
	reasonViewerGone  = "gone" // the viewer disconnected in the meantime
)

// sdpMigrationBlocker returns the reason why the SDP or the saved requests prevent a failover, or "". uc.mu must be
// held.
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
		if reason := s.migrationBlocker(); reason != "" {
			return reason
		}
	}
	return ""
}

// failSessions ends the sessions after a failed migration, and disconnects the viewer so that the player notices.
func (uc *upstreamConn) failSessions(err error) {
	uc.mu.Lock()
	waiting, sessions, cause := uc.parked, len(uc.sessions), uc.err
	uc.parked, uc.migrating = nil, false
	uc.mu.Unlock()
	for _, tx := range waiting {
		if tx.session != nil && sessions == 0 {
			cause = &proxy.Refusal{Reason: proxy.NoSession} // the session has already ended
		}
		uc.complete(tx, transactionResult{err: cause})
	}
	if sessions == 0 {
		return
	}
	var s *migrationError
	if errors.As(err, &s) && s.reason != reasonViewerGone {
		uc.relay.metrics.stranded.Add(1)
		uc.relay.metrics.movesFailed.WithLabelValues(s.reason).Inc()
		uc.log.Info("sessions closed: the origin failed and failover was not possible", zap.NamedError("cause", cause),
			zap.NamedError("why", err), zap.Int("sessions", sessions))
		uc.interruptSessions(cause)
	}
	uc.viewer.abort("the connection to the origin closed")
	uc.endSessions("the connection to the origin closed")
}

// interruptSessions records that the sessions end because of their origin. If that has merely closed the connection,
// a crash looks like the end of a broadcast, and is left to the health check.
func (uc *upstreamConn) interruptSessions(cause error) {
	reason := outcome.Truncated
	if errors.Is(cause, errEnded) || errors.Is(cause, io.ErrUnexpectedEOF) || errors.Is(cause, syscall.ECONNRESET) {
		reason = outcome.OriginClosed
	}
	for _, s := range uc.listSessions() {
		outcome.TraceOfSession(s.usage.ticket).Interrupt(reason)
	}
}
