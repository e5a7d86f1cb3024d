package relay

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy/sdp"
	"weir/proxy/wire"
)

const (
	// moveLimit is how long a move may take once it has its turn, and turnLimit how long it
	// waits for that: players who get nothing for longer give up by themselves, and who is
	// cut comes back at once, with all the others who were.
	migrationTimeout = 10 * time.Second
	queueTimeout     = 30 * time.Second
	// stepLimit is how long one origin may take for all that a move asks of it, and
	// hastyLimit for its first answer, as long as there is yet another.
	stepTimeout          = 3 * time.Second
	firstResponseTimeout = time.Second
)

// userAgent is who asks for tracks of sessions that move: for GStreamer, some
// origins hold back the answer by a second for each.
const userAgent = "Weir"

// A move brings the sessions of a leg to another origin. It is of the leg's
// goroutine, as is all that is known of their media.
type migration struct {
	old        *upstreamConn
	start      time.Time
	tried      attemptHistory
	next       *upstreamConn
	sdp        *sdp.Session // the stream there
	sessions   []*migratingSession
	releases   []func()      // of moveTurns
	cause      error         // why an origin is left that is still there
	stallGrace time.Duration // for how long the next one's silence is none
	deadline   time.Time     // for so long origins are tried; zero: it had no turn yet
	lastErr    error         // why an origin would not do
	err        error         // why none would
}

// tried are the origins that a move has tried.
type attemptHistory struct {
	avoid       []string // all that are not to be tried again
	slow        []string // those of them who were given up in haste
	fullTimeout bool     // nobody is any more
	died        bool     // one has died meanwhile
	retried     bool     // they are tried again
}

func (uc *upstreamConn) newMigration() *migration {
	return &migration{old: uc, start: time.Now(), tried: attemptHistory{avoid: []string{uc.link.Origin}}}
}

// move is called when the leg is over: it brings its sessions elsewhere, or lets
// them go. m has found another origin already, or is nil.
func (uc *upstreamConn) migrate(ctx, connCtx context.Context, m *migration) {
	migrating := uc.isMigrating()
	if !migrating {
		uc.cancelMigration()
	}
	if m == nil && uc.handover.result != nil { // somebody looks
		m = <-uc.handover.result
	}
	if m != nil && (m.err != nil || !migrating || !m.isCurrent() || !uc.isPlaying()) {
		m.abandon()
		m = nil
	}
	if !migrating {
		return
	}
	var err error
	if m == nil {
		err = uc.awaitActivity(ctx)
		m = uc.newMigration()
	}
	if err == nil {
		err = m.run(ctx, connCtx)
	}
	if err != nil {
		uc.failSessions(err)
	}
}

// plays reports whether a session does.
func (uc *upstreamConn) isPlaying() bool {
	return slices.ContainsFunc(uc.listSessions(), func(s *session) bool { return s.playing.Load() })
}

// await waits until there is something to move for: a session that plays, or a
// request.
func (uc *upstreamConn) awaitActivity(ctx context.Context) error {
	if uc.isPlaying() {
		return nil
	}
	select {
	case <-uc.wake:
		return nil
	case <-ctx.Done():
		return &migrationError{reasonViewerGone, nil}
	}
}

// run has the sessions go on with an origin, or the next, as long as there is one.
func (m *migration) run(ctx, connCtx context.Context) error {
	if why := m.old.migrationBlocker(); why != "" {
		m.abandon()
		return &migrationError{why, nil}
	}
	m.start, m.deadline = time.Now(), time.Time{} // whoever has looked so far had time of his own
	for {
		if m.next == nil {
			if err := m.find(ctx, connCtx); err != nil {
				return err
			}
		}
		err := m.switchOver(ctx)
		if err == nil {
			m.releaseSlots()
			m.logSuccess()
			return nil
		}
		m.lastErr = err
		m.abandon()
	}
}

// find tries origins until one has set up the sessions, or there is none.
func (m *migration) find(ctx, connCtx context.Context) error {
	for {
		err := m.tryOrigin(ctx, connCtx)
		if err == nil {
			return nil
		}
		m.abandon()
		var s *migrationError
		switch {
		case ctx.Err() != nil:
			return &migrationError{reasonViewerGone, nil}
		case !time.Now().Before(m.deadline): // or it has waited for its turn for too long
			return cmp.Or(m.lastErr, error(&migrationError{reasonTimeout, err}))
		case errors.As(err, &s) && s.reason == reasonNoOrigin:
			if m.tried.reset(m.cause == nil) {
				continue
			}
			return cmp.Or(m.lastErr, err) // who was there says more than that nobody is left
		}
		m.old.log.Debug("another origin does not take the sessions", zap.Error(err))
		m.lastErr = err
	}
}

// again has them be tried again, where that is worth it. gone is whether the one before is: it may
// be back.
func (t *attemptHistory) reset(gone bool) bool {
	switch {
	case t.died && !t.retried && gone:
		t.retried, t.avoid, t.slow = true, nil, nil
	case len(t.slow) > 0: // better late than never
		t.avoid = slices.DeleteFunc(t.avoid, func(name string) bool { return slices.Contains(t.slow, name) })
		t.slow, t.fullTimeout = nil, true
	default:
		return false
	}
	return true
}

// drop gives up what an attempt has come to.
func (m *migration) abandon() {
	if m.next != nil {
		for _, ms := range m.sessions {
			if ms.id != "" {
				m.next.teardownOrphan(ms.id)
			}
		}
		m.next.close() // its goroutine has had the media
	}
	m.next, m.sessions = nil, nil
	m.releaseSlots()
}

// told says that the sessions have moved.
func (m *migration) logSuccess() {
	m.old.relay.metrics.moves.Add(1)
	m.old.log.Info("sessions moved to another origin", zap.String("to", m.next.link.Origin), zap.NamedError("cause", m.old.cause()),
		zap.Duration("after", time.Since(m.start).Round(time.Millisecond)), zap.Int("sessions", len(m.sessions)))
}

// disown ends a session that an origin has, and nobody knows.
func (uc *upstreamConn) teardownOrphan(origin string) {
	req := &wire.Request{Method: "TEARDOWN", URL: uc.requestURL}
	req.Header.Add("User-Agent", userAgent)
	req.Header.Add("CSeq", "")
	req.Header.Add("Session", "")
	uc.send(&exchange{req: req, originSessionID: origin, upstream: uc}) //nolint:errcheck // if it is over, so is the session
}
