package passthrough

import (
	"errors"
	"io"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtsp"
)

// teardownTimeout limits the wait for the response to a final TEARDOWN.
const teardownTimeout = 500 * time.Millisecond

// deadOriginTimeout limits the wait for a response from an origin that the balancer considers dead.
const deadOriginTimeout = 500 * time.Millisecond

// retryAfter is the Retry-After value for viewers whose origin has failed.
const retryAfter = 5 * time.Second

// errClosed is the cause when the relay closes an upstream connection deliberately.
var errClosed = errors.New("closed")

// onResponseTimeout fails the connection when the oldest request has timed out, since later responses could no longer
// be matched reliably. While the viewer applies backpressure, the origin is not being read, so the timer restarts
// instead.
func (uc *upstreamConn) onResponseTimeout() {
	if uc.viewer.isBackpressured() {
		uc.mu.Lock()
		defer uc.mu.Unlock()
		if len(uc.pending) > 0 {
			uc.responseTimer.Reset(uc.relay.opts.Timeout)
		}
		return
	}
	uc.fail(&proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: retryAfter, Err: errors.New("response timeout")})
}

// shortenResponseTimeout times the oldest request out early if the balancer considers the origin dead and the sessions
// can fail over. A paused session has no media whose absence would start a handover, so a PAUSE or the PLAY after it
// would otherwise wait for the full timeout.
func (uc *upstreamConn) shortenResponseTimeout(now time.Time) {
	if !uc.relay.origins.Gone(uc.link.Origin) {
		return
	}
	uc.mu.Lock()
	defer uc.mu.Unlock()
	if len(uc.pending) > 0 && now.Sub(uc.pending[0].sent) >= deadOriginTimeout && len(uc.sessions) > 0 &&
		uc.sdpMigrationBlocker() == "" {
		uc.responseTimer.Reset(0)
	}
}

// A closedConnState is the state of a connection at the moment it closed. markClosed fills it in under uc.mu, so that
// upstreamConn.fail can act on it without the lock.
type closedConnState struct {
	sessions, responses int
	blocker             string               // why the sessions cannot fail over, or empty
	pending             []*originTransaction // all requests that awaited a response
	failed              []*originTransaction // pending requests that fail
	succeeded           []*originTransaction // pending TEARDOWN and PAUSE requests, which the closing fulfills
	predecessor         *upstreamConn        // connection whose sessions were migrating here, or nil
	requeue             []*originTransaction // requests to return to the predecessor
}

// fail closes the connection; only the first call has an effect. The sessions migrate to another origin if they can.
// Otherwise the pending requests fail and the viewer is disconnected.
func (uc *upstreamConn) fail(err error) {
	e, first := uc.markClosed(err)
	if !first {
		return
	}
	defer close(uc.failed)
	if e.predecessor != nil {
		e.predecessor.requeue(e.requeue)
	}
	uc.nc.Close()
	if err != errClosed && len(e.pending)+e.sessions > 0 { // an origin that closes an idle connection has not failed
		uc.log.Debug("connection to origin closed", zap.Int("answers", e.responses), zap.Error(err))
		uc.reportFailure(err, e.pending)
	}
	for _, tx := range e.succeeded {
		uc.complete(tx, transactionResult{res: &wire.Response{Code: 200, Phrase: "OK"}})
	}
	for _, tx := range e.failed {
		uc.complete(tx, transactionResult{err: uc.err})
	}
	if e.blocker != "" {
		uc.failSessions(&migrationError{reason: e.blocker})
	} else if e.sessions > 0 && !uc.isMigrating() {
		uc.endSessions("the connection to the origin closed")
	}
}

// markClosed records err as the reason for closing, and decides which pending requests fail, succeed or are replayed.
// first is false if the connection was already closed.
func (uc *upstreamConn) markClosed(err error) (e closedConnState, first bool) {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	if uc.err != nil {
		return e, false
	}
	uc.err = toRefusal(err)
	e = closedConnState{sessions: len(uc.sessions), responses: uc.responses, pending: uc.pending, failed: uc.pending}
	uc.pending = nil
	// While there is a predecessor, its migration goes on to the next origin, and a second one would compete with it.
	if err != errClosed && e.sessions > 0 && uc.predecessor == nil {
		e.blocker = uc.sdpMigrationBlocker()
		uc.migrating = e.blocker == ""
	}
	if e.predecessor = uc.predecessor; uc.migrating || e.predecessor != nil {
		e.failed, e.succeeded = uc.partitionPending(e.failed)
	}
	if e.predecessor != nil {
		uc.parked, e.requeue = nil, uc.parked
	}
	uc.responseTimer.Stop()
	uc.idleTimer.Stop()
	return e, true
}

// reportFailure reports a failed origin connection to the balancer's passive health check. Unless the origin was slow,
// it reports nothing if a viewer's request was pending: that request may have caused the failure, and a viewer must not
// be able to eject an origin by repeating it. forwardSessionless reports such failures once another origin has accepted
// the request.
func (uc *upstreamConn) reportFailure(err error, waiting []*originTransaction) {
	if errors.Is(err, errRedirect) || errors.Is(err, errEnded) || errors.Is(err, errUnavailable) ||
		errors.Is(err, errNoMedia) {
		return // the origin announced this itself, or the stream has no publisher
	}
	slow := proxy.Refused(toRefusal(err)).Reason == proxy.OriginSlow || errors.Is(err, errStalled)
	if slow || !slices.ContainsFunc(waiting, func(tx *originTransaction) bool { return tx.conn != nil }) {
		uc.link.Fail(err)
	}
}

// closeIfIdle runs periodically, and closes the connection if it has no sessions and has been idle since the last run.
// Such a connection would occupy the origin without holding an admission slot.
func (uc *upstreamConn) closeIfIdle() {
	uc.mu.Lock()
	idle := len(uc.sessions) == 0 && len(uc.pending) == 0 && uc.responses == uc.responsesAtIdleCheck
	uc.responsesAtIdleCheck = uc.responses
	if !idle && uc.err == nil {
		uc.idleTimer.Reset(rtsp.SessionTimeout)
	}
	uc.mu.Unlock()
	if idle {
		uc.fail(errClosed)
	}
}

// toRefusal converts a connection error into the refusal that the viewer receives.
func toRefusal(err error) error {
	var r *proxy.Refusal
	switch {
	case errors.As(err, &r):
		return r
	case errors.Is(err, wire.ErrMalformed):
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	case errors.Is(err, io.EOF):
		err = io.ErrUnexpectedEOF
	}
	return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: retryAfter, Err: err}
}

// cause returns the reason why the connection closed, or nil while it is open.
func (uc *upstreamConn) cause() error {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	return uc.err
}

func (uc *upstreamConn) isClosed() bool { return uc.cause() != nil }

// isRetryable reports whether the connection closed for a reason that justifies trying another origin. A timeout does
// not, because the time is already spent.
func (uc *upstreamConn) isRetryable() bool {
	err := uc.cause()
	return err != nil && proxy.Refused(err).Reason != proxy.OriginSlow
}

func (uc *upstreamConn) endSessions(reason string) {
	for _, s := range uc.listSessions() {
		s.end(reason)
	}
}

// closeUpstreams closes the upstream connection after the viewer has disconnected. If the sessions migrate in the
// meantime, it closes the successor too.
func (c *viewerConn) closeUpstreams() {
	for uc := c.upstream.Load(); uc != nil; {
		uc.waitUDPSessions()
		uc.close()
		next := c.upstream.Load()
		if next == uc {
			return
		}
		uc = next
	}
}

// waitUDPSessions tears down the interleaved sessions after the viewer has disconnected, and waits for the UDP
// sessions, which outlive the connection (RFC 2326 §1.1).
func (uc *upstreamConn) waitUDPSessions() {
	all := uc.listSessions()
	for _, s := range all {
		if !s.isUDP() {
			uc.teardown(s)
		}
	}
	for _, s := range all {
		select {
		case <-s.done:
		case <-uc.viewer.aborted:
		case <-uc.done:
		}
	}
}

// teardown sends TEARDOWN to the origin and ends the session.
func (uc *upstreamConn) teardown(s *session) {
	uc.sendInternal("TEARDOWN", s)
	s.end(uc.viewer.closeReason())
}

// close tears down all sessions and closes the connection. It first waits briefly for the responses, because closing a
// socket with unread media sends a reset that may discard the TEARDOWN.
func (uc *upstreamConn) close() {
	for _, s := range uc.listSessions() {
		uc.teardown(s)
	}
	select {
	case <-uc.teardownsDone():
	case <-uc.done:
	case <-time.After(uc.relay.timeouts.teardown):
	}
	uc.fail(errClosed)
	uc.cancelMigration() // a pending SETUP may have created a session meanwhile, and the origin may then have failed
	<-uc.done
}

// teardownsDone returns a channel that is closed once none of the relay's own TEARDOWN requests awaits a response.
func (uc *upstreamConn) teardownsDone() <-chan struct{} {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	quiet := make(chan struct{})
	if slices.ContainsFunc(uc.pending, func(tx *originTransaction) bool {
		return tx.conn == nil && tx.req.Method == "TEARDOWN"
	}) {
		uc.drained = quiet
	} else {
		close(quiet)
	}
	return quiet
}
