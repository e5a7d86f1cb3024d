package relay

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/wire"
)

const (
	// quietEvery is how often legs are looked at for origins that have gone silent.
	stallCheckInterval = 200 * time.Millisecond
	// listenAgain is how long a leg that was woken for a silence is not woken again.
	stallRecheckDelay = time.Second
	// steady is how long an origin must have played for its silence to be believed at
	// once: where all are silent, sessions would go round. After a shorter time the next one
	// is left alone for restLeast at least.
	minStablePlay = 2 * time.Second
	minStallGrace = 5 * time.Second
	// seekAgain is how long a leg for which no other origin was found stays where it
	// is before another look; each time twice as long, up to seekRarely.
	minSearchDelay = time.Second
	maxSearchDelay = time.Minute
)

// Why sessions are to leave an origin that is still there.
var (
	errStalled     = errors.New("the origin has gone silent")
	errNoMedia     = fmt.Errorf("%w: it never played", errStalled) // as it does where a stream has no publisher
	errRedirect    = errors.New("the origin asks its viewers to leave")
	errEnded       = errors.New("the origin says that the stream has ended")
	errUnavailable = errors.New("the origin is not available any more")
	errDraining    = errors.New("the origin drains")
)

// A wish is to leave an origin that is still there: another one is found first.
// It belongs to the goroutine of the leg.
type handoverState struct {
	cause     error
	result    chan *migration // of who looks; nil: nobody does
	retryAt   time.Time       // no other look before
	backoff   time.Duration
	byes      []heldBye      // what was kept from viewers
	responses []heldResponse // likewise
}

// A heldBye is an RTCP packet that says that a track has ended: viewers believe
// it.
type heldBye struct {
	to  *channelRoute
	pkt []byte
}

// A heldReply is an answer that another origin may give better.
type heldResponse struct {
	ex  *exchange
	res *wire.Response
}

// woken reports whether a read has ended only because somebody wants to be heard.
func isInterrupt(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }

// turn is called when the leg's goroutine was woken up, or wants to leave. It
// returns the move that is to be made, nil to go on reading.
func (uc *upstreamConn) pollHandover(ctx, connCtx context.Context) *migration {
	uc.reader.clearInterrupt()
	w, now := &uc.handover, time.Now()
	select {
	case m := <-w.result:
		w.result = nil
		if m.err == nil && m.isCurrent() && (!errors.Is(m.cause, errStalled) || uc.isStalled(now)) && uc.migrationBlocker() == "" {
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

// stay has the leg be where it is until then at least.
func (uc *upstreamConn) postponeHandover(until time.Time) {
	uc.nextStallCheck.Store(until)
	uc.cancelHandover(nil)
}

// sendScout has somebody look for another origin.
func (uc *upstreamConn) startSearch(ctx, connCtx context.Context) {
	w, m := &uc.handover, uc.newMigration()
	m.cause = w.cause
	if _, plays := uc.stall.ActiveFor(); m.cause == nil && plays {
		m.cause = errStalled
	} else if m.cause == nil {
		m.cause = errNoMedia
	}
	w.cause = m.cause
	if errors.Is(m.cause, errStalled) {
		m.stallGrace = uc.stallGrace()
	}
	w.result = make(chan *migration, 1)
	found := w.result
	uc.viewer.spawn(func() { uc.search(ctx, connCtx, m, found) })
}

// fixed is why the sessions cannot leave, "" if they can.
func (uc *upstreamConn) migrationBlocker() string {
	why, stored := "", false
	uc.locked(func() { why, stored = uc.sdpMigrationBlocker(), uc.sdp != nil && uc.sdp.IsVOD() })
	for _, s := range uc.listSessions() {
		if why == "" {
			why = s.positionBlocker(stored)
		}
	}
	return why
}

// scout looks for another origin while the present one is read on.
func (uc *upstreamConn) search(ctx, connCtx context.Context, m *migration, found chan<- *migration) {
	defer func() {
		found <- m
		uc.reader.interrupt()
	}()
	m.err = errClosed // the result if find panics
	m.err = m.find(ctx, connCtx)
}

// resign goes on with the origin that there is: what was kept from viewers they
// get.
func (uc *upstreamConn) cancelHandover(m *migration) {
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
		if err := uc.finishExchange(h.ex, h.res); err != nil {
			h.ex.conn.refuse(h.ex, proxy.Refused(err))
		}
	}
	if len(w.byes) > 0 {
		uc.flush(uc.routes.Load(), nil)
	}
	w.byes, w.responses, w.cause = nil, nil, nil
}

// quit takes leave of an origin that is still there.
func (uc *upstreamConn) teardownForHandover(m *migration) {
	if !errors.Is(m.cause, errStalled) {
		for _, s := range uc.listSessions() {
			uc.sendInternal("TEARDOWN", s)
		}
	}
	uc.fail(m.cause)
}

// release gives back the requests whose answers were kept, when the leg is over:
// they move, too, or fail.
func (uc *upstreamConn) releaseHeld() {
	for _, h := range uc.handover.responses {
		if _, parked := uc.park(h.ex); !parked {
			uc.complete(h.ex, exchangeResult{err: uc.cause()})
		}
	}
	uc.handover.responses, uc.handover.byes = nil, nil
}

// wants has the leg look for another origin.
func (uc *upstreamConn) requestHandover(why error) {
	uc.handover.cause = why
	uc.reader.interrupt()
}

// tries reports whether another origin may be looked for.
func (uc *upstreamConn) canHandOver() bool {
	return !time.Now().Before(uc.handover.retryAt) && uc.hasSessions() && uc.migrationBlocker() == ""
}

// holds reports whether the sessions that a move has set up are still those that
// there are.
func (m *migration) isCurrent() bool {
	all := m.old.listSessions()
	if len(all) != len(m.sessions) {
		return false
	}
	for _, ms := range m.sessions {
		if !slices.Contains(all, ms.session) || len(ms.tracks) != ms.session.numTracks() {
			return false
		}
	}
	return true
}

// keeps takes an answer from which an origin seems about to go: the next may
// answer better.
func (uc *upstreamConn) holdResponse(ex *exchange, res *wire.Response) bool {
	alive := ex.req.Method == "OPTIONS" || ex.req.Method == "GET_PARAMETER" || ex.req.Method == "SET_PARAMETER" && len(ex.req.Body) == 0
	if res.Code != 503 || ex.session == nil || !alive || !uc.canHandOver() {
		return false
	}
	if ex.conn != nil {
		uc.handover.responses = append(uc.handover.responses, heldResponse{ex, res})
	}
	uc.requestHandover(fmt.Errorf("%w: %s answered 503", errUnavailable, ex.req.Method))
	return true
}

// ends takes what says that a track has ended, if another origin may go on with it.
func (uc *upstreamConn) holdBye(to *channelRoute, pkt []byte) bool {
	if len(uc.handover.byes) > maxTracks || !uc.canHandOver() {
		return false
	}
	uc.handover.byes = append(uc.handover.byes, heldBye{to, slices.Clone(pkt)})
	uc.requestHandover(errEnded)
	return true
}

// listen looks, now and then, whether an origin that plays has gone silent, or wants
// its sessions to go elsewhere; if so it wakes up the leg's goroutine.
func (uc *upstreamConn) checkHandover(now time.Time) {
	if now.Before(uc.nextStallCheck.Load()) || !uc.isStalled(now) && !uc.isDraining() {
		return
	}
	if uc.viewer.isBackpressured() || !slices.ContainsFunc(uc.listSessions(), func(s *session) bool { return s.playing.Load() }) {
		return
	}
	uc.nextStallCheck.Store(now.Add(stallRecheckDelay))
	uc.reader.interrupt()
}

// sentAway reports whether the origin drains, and it is this leg's turn.
func (uc *upstreamConn) isDraining() bool {
	select {
	case <-uc.link.Leave:
		return true
	default:
		return false
	}
}

// silent reports whether media that should come has not for long, or for some time from
// an origin that is believed to be dead.
func (uc *upstreamConn) isStalled(now time.Time) bool {
	d, limit, gone := uc.stall.Silence(now)
	return d > limit || d > gone && proxy.OriginsOf(uc.relay.Env.Upstream).Gone(uc.link.Origin)
}

// respite is how long the next origin is left alone though it be silent, where the
// present one is left for that.
func (uc *upstreamConn) stallGrace() time.Duration {
	if d, _ := uc.stall.ActiveFor(); d >= minStablePlay {
		return 0
	}
	return min(max(minStallGrace, 2*uc.handover.backoff), maxSearchDelay)
}
