package passthrough

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
)

const (
	// stallCheckInterval is how often upstream connections are checked for stalls.
	stallCheckInterval = 200 * time.Millisecond
	// stallRecheckDelay is the minimum time between two attempts to interrupt the reader of a stalled connection.
	stallRecheckDelay = time.Second
	// If an origin stalls after playing for less than minStablePlay, the next origin gets at least minStallGrace before
	// it can be declared stalled. Otherwise sessions would cycle when a stream has stalled on all origins.
	minStablePlay = 2 * time.Second
	minStallGrace = 5 * time.Second
	// After a failed search for another origin, the next one is delayed by minSearchDelay, doubling up to
	// maxSearchDelay.
	minSearchDelay = time.Second
	maxSearchDelay = time.Minute
)

// Reasons for handing sessions over while their origin is still connected.
var (
	errStalled     = errors.New("the origin stopped sending media")
	errNoMedia     = fmt.Errorf("%w: no packet since PLAY", errStalled) // typical of a stream without a publisher
	errRedirect    = errors.New("the origin sent REDIRECT")
	errEnded       = errors.New("the origin sent RTCP BYE")
	errUnavailable = errors.New("the origin is unavailable")
	errDraining    = errors.New("the origin is draining")
)

// handoverState tracks a make-before-break move away from an origin that is still connected. Only the upstream
// goroutine may use it.
type handoverState struct {
	cause     error
	result    chan *sessionMigration // receives the result of the running search; nil if none
	retryAt   time.Time              // earliest time for the next search
	backoff   time.Duration
	byes      []withheldRTCPBye     // withheld from the viewer during the search
	responses []withheld503Response // withheld from the viewer during the search
}

// A withheldRTCPBye is an RTCP BYE that is withheld during a handover, because the player would stop on receiving it.
type withheldRTCPBye struct {
	to  *channelRoute
	pkt []byte
}

// A withheld503Response is a 503 response or other refusal that is withheld during a handover, so that the next origin
// can serve the request.
type withheld503Response struct {
	tx  *originTransaction
	res *wire.Response
}

// isInterrupt reports whether a read failed only because of batchReader.interrupt.
func isInterrupt(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }

// pollHandover advances a handover, the move of sessions away from an origin that is still connected. It runs on the
// upstream goroutine after its read has been interrupted, and starts a search for another origin or collects the
// search's result. It returns the migration to complete, or nil to keep reading from the current origin.
func (uc *upstreamConn) pollHandover(ctx, connCtx context.Context) *sessionMigration {
	uc.reader.clearInterrupt()
	w, now := &uc.handover, time.Now()
	select {
	case m := <-w.result:
		w.result = nil
		if m.err == nil && m.isCurrent() && (!errors.Is(m.cause, errStalled) || uc.isStalled(now)) &&
			uc.migrationBlocker() == "" {
			return m
		}
		uc.cancelHandover(m)
		return nil
	default:
	}
	if w.cause == nil && uc.isDraining() && !now.Before(w.retryAt) {
		w.cause = errDraining
	}
	switch {
	case w.result != nil || w.cause == nil && !uc.isStalled(now):
	case now.Before(w.retryAt):
		uc.postponeHandover(w.retryAt)
	case uc.migrationBlocker() != "":
		uc.postponeHandover(now.Add(maxSearchDelay))
	default:
		uc.startSearch(ctx, connCtx)
	}
	return nil
}

// postponeHandover cancels the pending move to another origin, and suppresses checks for a stalled origin until the
// given time.
func (uc *upstreamConn) postponeHandover(until time.Time) {
	uc.nextStallCheck.Store(until)
	uc.cancelHandover(nil)
}

// startSearch starts a goroutine that prepares the sessions on another origin.
func (uc *upstreamConn) startSearch(ctx, connCtx context.Context) {
	w, m := &uc.handover, uc.newMigration()
	m.cause = w.cause
	if _, plays := uc.stall.ActiveFor(); m.cause == nil && plays {
		m.cause = errStalled
	} else if m.cause == nil {
		m.cause = errNoMedia
	}
	w.cause = m.cause
	if errors.Is(m.cause, errDraining) &&
		!uc.relay.origins.Others(uc.viewer.rc.Viewer.Path, uc.link.Origin) {
		m.tried.avoid = nil // a hostname's new address has the origin name of the one that it replaces
	}
	if errors.Is(m.cause, errStalled) {
		m.stallGrace = uc.stallGrace()
	}
	w.result = make(chan *sessionMigration, 1)
	found := w.result
	uc.viewer.spawn(func() { uc.search(ctx, connCtx, m, found) })
}

// migrationBlocker returns the reason why the sessions cannot fail over, or "" if they can.
func (uc *upstreamConn) migrationBlocker() string {
	reason, stored := "", false
	uc.locked(func() { reason, stored = uc.sdpMigrationBlocker(), uc.sdp != nil && uc.sdp.IsVOD() })
	for _, s := range uc.listSessions() {
		if reason == "" {
			reason = s.positionBlocker(stored)
		}
	}
	return reason
}

// search sets up the sessions on another origin while the current one is still being read. It then sends m to found,
// and interrupts the upstream goroutine's read so that it collects the result.
func (uc *upstreamConn) search(ctx, connCtx context.Context, m *sessionMigration, found chan<- *sessionMigration) {
	defer func() {
		found <- m
		uc.reader.interrupt()
	}()
	m.err = errClosed // the result if find panics
	m.err = m.find(ctx, connCtx)
}

// cancelHandover keeps the sessions on the current origin, and sends the viewer the RTCP BYEs and 503 responses that
// were withheld during the search for another origin. If m is not nil, it also abandons that migration and delays the
// next search.
func (uc *upstreamConn) cancelHandover(m *sessionMigration) {
	w := &uc.handover
	if m != nil {
		if m.err == nil {
			m.abandon()
		}
		w.backoff = min(max(minSearchDelay, 2*w.backoff), maxSearchDelay)
		w.retryAt = time.Now().Add(w.backoff)
		uc.nextStallCheck.Store(w.retryAt)
	}
	for _, b := range w.byes {
		uc.sendPacket(b.to, b.pkt)
	}
	for _, h := range w.responses {
		if err := uc.finishTransaction(h.tx, h.res); err != nil {
			h.tx.conn.refuse(h.tx, proxy.Refused(err))
		}
	}
	if len(w.byes) > 0 {
		uc.flush(uc.routes.Load(), nil)
	}
	w.byes, w.responses, w.cause = nil, nil, nil
}

// teardownForHandover closes the connection to the old origin, after sending TEARDOWN unless it has stalled.
func (uc *upstreamConn) teardownForHandover(m *sessionMigration) {
	if !errors.Is(m.cause, errStalled) {
		for _, s := range uc.listSessions() {
			uc.sendInternal("TEARDOWN", s)
		}
	}
	uc.fail(m.cause)
}

// releaseHeld runs after the origin connection has closed. Each request whose 503 response was withheld during the
// handover is queued for the next origin, or fails if the sessions are not migrating.
func (uc *upstreamConn) releaseHeld() {
	for _, h := range uc.handover.responses {
		if _, parked := uc.park(h.tx); !parked {
			uc.complete(h.tx, transactionResult{err: uc.cause()})
		}
	}
	uc.handover.responses, uc.handover.byes = nil, nil
}

// requestHandover makes the upstream goroutine search for another origin.
func (uc *upstreamConn) requestHandover(reason error) {
	uc.handover.cause = reason
	uc.reader.interrupt()
}

// canHandOver reports whether there are sessions that can fail over and no search backoff is in effect.
func (uc *upstreamConn) canHandOver() bool {
	return !time.Now().Before(uc.handover.retryAt) && uc.hasSessions() && uc.migrationBlocker() == ""
}

// isCurrent reports whether the sessions and tracks that m has set up on the new origin still match those on the
// connection to the old origin.
func (m *sessionMigration) isCurrent() bool {
	all := m.old.listSessions()
	if len(all) != len(m.sessions) {
		return false
	}
	for _, ms := range m.sessions {
		if !slices.Contains(all, ms.session) || len(ms.tracks) != len(ms.session.listTracks()) {
			return false
		}
	}
	return true
}

// holdResponse withholds a 503 response to a keep-alive, or a full origin's refusal of the first PLAY, and starts a
// handover. It reports whether it did.
func (uc *upstreamConn) holdResponse(tx *originTransaction, res *wire.Response) bool {
	isKeepalive := tx.req.Method == "OPTIONS" || tx.req.Method == "GET_PARAMETER" ||
		tx.req.Method == "SET_PARAMETER" && len(tx.req.Body) == 0
	isUnavailable := isKeepalive && res.Code == 503 || uc.isFullAtPlay(tx, res)
	if !isUnavailable || tx.session == nil || !uc.canHandOver() {
		return false
	}
	if tx.conn != nil {
		uc.handover.responses = append(uc.handover.responses, withheld503Response{tx, res})
	}
	uc.requestHandover(fmt.Errorf("%w: status %d for %s", errUnavailable, res.Code, tx.req.Method))
	return true
}

// holdBye withholds an RTCP BYE and starts a handover, since another origin may still have the stream. It reports
// whether it did.
func (uc *upstreamConn) holdBye(to *channelRoute, pkt []byte) bool {
	if len(uc.handover.byes) > maxTracks || !uc.canHandOver() {
		return false
	}
	uc.handover.byes = append(uc.handover.byes, withheldRTCPBye{to, slices.Clone(pkt)})
	uc.requestHandover(errEnded)
	return true
}

// checkHandover interrupts the upstream goroutine if a playing origin has stalled or is draining.
func (uc *upstreamConn) checkHandover(now time.Time) {
	if now.Before(uc.nextStallCheck.Load()) || !uc.isStalled(now) && !uc.isDraining() || uc.viewer.isBackpressured() {
		return
	}
	if !uc.isPlaying() {
		uc.shortenResponseTimeout(now)
		return
	}
	uc.nextStallCheck.Store(now.Add(stallRecheckDelay))
	uc.reader.interrupt()
}

// isDraining reports whether the balancer has signaled this connection to move off a draining origin.
func (uc *upstreamConn) isDraining() bool { return proxy.IsClosed(uc.link.Leave) }

// isStalled reports whether expected media is overdue. The threshold is lower if the balancer considers the origin
// dead.
func (uc *upstreamConn) isStalled(now time.Time) bool {
	d, limit, gone := uc.stall.Silence(now)
	return d > limit || d > gone && uc.relay.origins.Gone(uc.link.Origin)
}

// stallGrace returns how long to ignore stalls on the next origin when the sessions leave this one because it stalled.
// It is 0 if this origin played for at least minStablePlay.
func (uc *upstreamConn) stallGrace() time.Duration {
	if d, _ := uc.stall.ActiveFor(); d >= minStablePlay {
		return 0
	}
	return min(max(minStallGrace, 2*uc.handover.backoff), maxSearchDelay)
}
