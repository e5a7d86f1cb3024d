package relay

import (
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/rtsp"
	"weir/proxy/wire"
)

// againAfter is what viewers are told whose origin has let them down.
const retryAfter = 5 * time.Second

// errClosed is the cause of a leg that we have closed.
var errClosed = errors.New("closed")

// late is called when the oldest request has waited for too long. Whatever comes
// after that cannot be told from the answer that did not. While the viewer takes
// nothing, nothing of the origin's is read, and it is not to blame.
func (uc *upstreamConn) onResponseTimeout() {
	if uc.viewer.isBackpressured() {
		uc.mu.Lock()
		defer uc.mu.Unlock()
		if len(uc.pending) > 0 {
			uc.responseTimer.Reset(uc.relay.opts.Timeout)
		}
		return
	}
	uc.fail(&proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: retryAfter, Err: errors.New("no answer")})
}

// An ending is what a leg that is over leaves behind.
type closeState struct {
	sessions, responses int
	blocker             string        // why the sessions do not move
	pending             []*exchange   // what was on its way, of that
	failed              []*exchange   // what fails with it
	succeeded           []*exchange   // what is so already
	predecessor         *upstreamConn // whose sessions were coming, nil if none were
	requeue             []*exchange   // what that one is to ask again
}

// fail ends the leg; only the first cause counts. Its sessions move to another
// origin; if they cannot, whoever waits is told, and the viewer is let go, so that
// he knows.
func (uc *upstreamConn) fail(err error) {
	e, first := uc.markClosed(err)
	if !first {
		return
	}
	uc.nc.Close()
	if e.predecessor != nil {
		e.predecessor.requeue(e.requeue)
	}
	if err != errClosed && len(e.pending)+e.sessions > 0 { // else it has only closed what was idle
		uc.log.Debug("origin's connection ends", zap.Int("answers", e.responses), zap.Error(err))
		uc.reportFailure(err, e.pending)
	}
	for _, ex := range e.succeeded {
		uc.complete(ex, exchangeResult{res: &wire.Response{Code: 200, Phrase: "OK"}})
	}
	for _, ex := range e.failed {
		uc.complete(ex, exchangeResult{err: uc.err})
	}
	if e.blocker != "" {
		uc.failSessions(&migrationError{reason: e.blocker})
	} else if e.sessions > 0 && !uc.isMigrating() {
		uc.endSessions("the origin's connection has ended")
	}
}

// finish notes that the leg is over, unless it was.
func (uc *upstreamConn) markClosed(err error) (e closeState, first bool) {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	if uc.err != nil {
		return e, false
	}
	uc.err = toRefusal(err)
	e = closeState{sessions: len(uc.sessions), responses: uc.responses, pending: uc.pending, failed: uc.pending}
	uc.pending = nil
	if err != errClosed && e.sessions > 0 {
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

// blame tells the upstream of a leg that has failed. Where a viewer's request was
// on its way, that may have been what the origin could not bear, and he shall not
// take it from others by asking so thrice; see open for what is made of it.
func (uc *upstreamConn) reportFailure(err error, waiting []*exchange) {
	if errors.Is(err, errRedirect) || errors.Is(err, errEnded) || errors.Is(err, errUnavailable) || errors.Is(err, errNoMedia) {
		return // it has said so itself, or had nothing to say
	}
	slow := proxy.Refused(toRefusal(err)).Reason == proxy.OriginSlow || errors.Is(err, errStalled)
	if slow || !slices.ContainsFunc(waiting, func(ex *exchange) bool { return ex.conn != nil }) {
		uc.link.Fail(err)
	}
}

// rest is called now and then: a leg without sessions, on which nothing has been
// said since, is closed. It would keep a place at the origin that no ticket is for.
func (uc *upstreamConn) closeIfIdle() {
	uc.mu.Lock()
	idle := len(uc.sessions) == 0 && len(uc.pending) == 0 && uc.responses == uc.responsesAtIdleCheck
	uc.responsesAtIdleCheck = uc.responses
	if !idle && uc.err == nil {
		uc.idleTimer.Reset(rtsp.Timeout)
	}
	uc.mu.Unlock()
	if idle {
		uc.fail(errClosed)
	}
}

// cause turns an error of the connection into what a viewer is told.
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

// cause is why the leg is over.
func (uc *upstreamConn) cause() error {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	return uc.err
}

func (uc *upstreamConn) isClosed() bool { return uc.cause() != nil }

// cut reports whether the connection ended before an answer, for a reason that
// another origin may not share. One that is slow has taken its time already.
func (uc *upstreamConn) isRetryable() bool {
	err := uc.cause()
	return err != nil && proxy.Refused(err).Reason != proxy.OriginSlow
}

// spoke reports whether the origin has ever answered here.
func (uc *upstreamConn) hasResponded() bool {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	return uc.responses > 0
}

// busy reports whether there are sessions.
func (uc *upstreamConn) hasSessions() bool { return len(uc.listSessions()) > 0 }

func (uc *upstreamConn) listSessions() []*session {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	return slices.Collect(maps.Values(uc.sessions))
}

func (uc *upstreamConn) endSessions(reason string) {
	for _, s := range uc.listSessions() {
		s.end(reason)
	}
}

// forget takes out a session that has ended. A leg that has only been moving its
// sessions is over without any.
func (uc *upstreamConn) removeSession(s *session, origin string) {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	if uc.sessions[origin] == s {
		delete(uc.sessions, origin)
	}
	uc.routes.Store(uc.routes.Load().without(s))
	if uc.migrating && len(uc.sessions) == 0 {
		uc.cancelMigration()
	}
}

// leave ends, when the viewer's connection has ended, what is left at origins. A
// leg whose sessions have moved meanwhile makes room for the next.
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

// outlive waits, after the viewer's connection has ended, for the sessions whose
// media goes another way (RFC 2326 §1.1). The others end with it.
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

// dismiss ends a session and tells the origin.
func (uc *upstreamConn) teardown(s *session) {
	uc.sendInternal("TEARDOWN", s)
	s.end(uc.viewer.closeReason())
}

// close takes leave of the origin, which is told what sessions have ended. A
// connection closed with media in it is reset, and what was said last may be
// lost with it: therefore the wait.
func (uc *upstreamConn) close() {
	for _, s := range uc.listSessions() {
		uc.teardown(s)
	}
	t := time.NewTimer(uc.relay.timeouts.teardown)
	defer t.Stop()
	select {
	case <-uc.teardownsDone():
	case <-uc.done:
	case <-t.C:
	}
	uc.fail(errClosed)
	<-uc.done
}

// hush returns a channel that is closed once no TEARDOWN of ours waits for its
// answer.
func (uc *upstreamConn) teardownsDone() <-chan struct{} {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	quiet := make(chan struct{})
	if slices.ContainsFunc(uc.pending, func(ex *exchange) bool { return ex.conn == nil && ex.req.Method == "TEARDOWN" }) {
		uc.drained = quiet
	} else {
		close(quiet)
	}
	return quiet
}
