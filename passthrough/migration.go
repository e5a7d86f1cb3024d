package passthrough

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
)

const (
	// queueTimeout limits the wait for a migrationLimiter slot, and migrationTimeout limits the migration after that.
	// Players give up after longer gaps anyway. Shorter limits would disconnect many viewers, which would then all
	// reconnect at once.
	migrationTimeout = 10 * time.Second
	queueTimeout     = 30 * time.Second
	// stepTimeout limits the time that one origin may take to set up or play the sessions, and firstResponseTimeout
	// its first response. Both apply only while other origins remain to be tried.
	stepTimeout          = 3 * time.Second
	firstResponseTimeout = time.Second
)

// userAgent replaces the viewer's User-Agent in the SETUP requests of a migration. Some origins delay each SETUP
// response by a second for GStreamer clients.
const userAgent = "Weir"

// A sessionMigration moves the sessions of an upstream connection to another origin. It runs on the goroutine of the
// old connection, which owns the sessions' media state.
type sessionMigration struct {
	old        *upstreamConn
	start      time.Time
	tried      triedOrigins
	next       *upstreamConn
	sdp        *sdp.Session // SDP of the new origin
	sessions   []*migratingSession
	releases   []func()      // release the slots held in the migrationLimiter
	cause      error         // reason for a handover; nil if the old connection failed
	stallGrace time.Duration // how long to ignore stalls on the new origin
	deadline   time.Time     // for trying origins; zero until the first slot is acquired
	lastErr    error         // why the last origin was unsuitable
	err        error         // result of a background search
}

// triedOrigins records the origins that a migration has tried.
type triedOrigins struct {
	avoid       []string // origins to exclude from the next dial
	slow        []string // those that were left for another because they timed out
	fullTimeout bool     // firstResponseTimeout no longer applies
	died        bool     // an origin failed during its attempt
	isLast      bool     // no other origin remains beside the current one
	retried     bool     // the second round has begun
}

func (uc *upstreamConn) newMigration() *sessionMigration {
	return &sessionMigration{old: uc, start: time.Now(), tried: triedOrigins{avoid: uc.withFullOrigins()}}
}

// migrate runs after the connection has closed. It moves the sessions to another origin, or ends them. m is a migration
// that a handover has already prepared, or nil.
func (uc *upstreamConn) migrate(ctx, connCtx context.Context, m *sessionMigration) {
	migrating := uc.isMigrating()
	if !migrating {
		uc.cancelMigration()
	}
	if m == nil && uc.handover.result != nil { // a search is still running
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

// isPlaying reports whether any session is playing.
func (uc *upstreamConn) isPlaying() bool {
	return slices.ContainsFunc(uc.listSessions(), func(s *session) bool { return s.playing.Load() })
}

// awaitActivity delays the migration of paused sessions until the viewer sends a request.
func (uc *upstreamConn) awaitActivity(ctx context.Context) error {
	if uc.isPlaying() {
		return nil
	}
	if !proxy.Wait(ctx, uc.wake) {
		return &migrationError{reasonViewerGone, nil}
	}
	return nil
}

// run tries origins until the sessions are playing on one of them, or none is left.
func (m *sessionMigration) run(ctx, connCtx context.Context) error {
	if reason := m.old.migrationBlocker(); reason != "" {
		m.abandon()
		return &migrationError{reason, nil}
	}
	m.start, m.deadline = time.Now(), time.Time{} // time spent on a background search does not count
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

// find tries origins until one has set up all sessions, or none is left.
func (m *sessionMigration) find(ctx, connCtx context.Context) error {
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
		case !time.Now().Before(m.deadline): // also true if the wait for a slot timed out
			return cmp.Or(m.lastErr, error(&migrationError{reasonTimeout, err}))
		case errors.As(err, &s) && s.reason == reasonNoOrigin:
			if m.tried.reset(m.cause == nil) {
				continue
			}
			return cmp.Or(m.lastErr, err) // an actual failure is more informative than "no origin left"
		}
		m.old.log.Debug("failover attempt failed", zap.Error(err))
		m.lastErr = err
	}
}

// isOnlyCandidate reports whether the current origin is the last, and no other has been merely slow.
func (t *triedOrigins) isOnlyCandidate() bool { return t.isLast && len(t.slow) == 0 && !t.fullTimeout }

// noteSlow gives an origin that has timed out a second round, unless it has had one, or the time of the last candidate.
func (t *triedOrigins) noteSlow(origin string) {
	if !t.fullTimeout && !t.isLast {
		t.slow = append(t.slow, origin)
	}
}

// reset is called when a migration has no origin left to try. It allows some origins to be tried again, and reports
// whether there are any. If gone is true, the old origin failed and may have restarted, so all origins get one more
// try. Otherwise only those that were too slow do.
func (t *triedOrigins) reset(gone bool) bool {
	switch {
	case t.died && !t.retried && gone:
		t.retried, t.avoid, t.slow = true, nil, nil
	case len(t.slow) > 0: // a slow origin is better than none
		t.avoid = slices.DeleteFunc(t.avoid, func(name string) bool { return slices.Contains(t.slow, name) })
		t.slow, t.fullTimeout = nil, true
	default:
		return false
	}
	return true
}

// abandon tears down the sessions that were set up on the new origin, closes that connection and releases the
// migrationLimiter slots.
func (m *sessionMigration) abandon() {
	if m.next != nil {
		for _, ms := range m.sessions {
			if ms.id != "" {
				m.next.teardownOrphan(ms.id)
			}
		}
		m.next.close() // waits for its goroutine, which may have owned the media state
	}
	m.next, m.sessions = nil, nil
	m.releaseSlots()
}

// logSuccess counts and logs a completed migration.
func (m *sessionMigration) logSuccess() {
	m.old.relay.metrics.moves.Add(1)
	m.old.log.Info("sessions moved to another origin", zap.String("to", m.next.link.Origin),
		zap.NamedError("cause", m.old.cause()),
		zap.Duration("after", time.Since(m.start).Round(time.Millisecond)), zap.Int("sessions", len(m.sessions)))
}

// teardownOrphan sends TEARDOWN for an upstream session that has no counterpart on the edge.
func (uc *upstreamConn) teardownOrphan(origin string) {
	req := newInternalRequest("TEARDOWN", uc.requestURL)
	uc.send(&originTransaction{req: req, originSessionID: origin, upstream: uc}) //nolint:errcheck // best effort
}

// A migratingSession is a session that has been set up on the new origin but is not yet bound to it.
type migratingSession struct {
	session  *session
	id       string // session ID on the new origin
	timeout  time.Duration
	tracks   []*track
	channels [][2]int
}

// tryOrigin dials the next origin, verifies that it has the same stream, and sets up the sessions. It does not send
// PLAY.
func (m *sessionMigration) tryOrigin(ctx, connCtx context.Context) error {
	c := m.old.viewer
	bounded, cancel, err := m.begin(ctx)
	if err != nil {
		return err
	}
	defer cancel()
	link, nc, err := c.connect(bounded, proxy.DialRequest{Path: c.rc.Viewer.Path, Avoid: m.tried.avoid})
	if err != nil {
		return &migrationError{reasonNoOrigin, err}
	}
	m.tried.avoid = append(m.tried.avoid, link.Origin)
	m.next = c.newUpstream(link, nc, m.old.requestURL, link.URL)
	m.next.predecessor, m.next.incoming = m.old, map[string]*session{}
	if m.stallGrace > 0 {
		m.next.handover.backoff, m.next.handover.retryAt = m.stallGrace, time.Now().Add(m.stallGrace)
		m.next.nextStallCheck.Store(m.next.handover.retryAt)
	}
	c.startUpstream(connCtx, m.next)
	if err := m.acquireSlot(bounded, "to "+link.Origin); err != nil {
		return err
	}
	m.tried.isLast = !c.relay.origins.Others(c.rc.Viewer.Path, m.tried.avoid...)
	if m.tried.isOnlyCandidate() {
		return m.prepare(ctx)
	}
	return m.prepare(bounded)
}

// stepTimeout returns how long the new origin may take to set up the sessions, or to play one. The last candidate may
// start the stream on demand, so it gets as long as for a new viewer. Slow origins share the time until the deadline.
func (m *sessionMigration) stepTimeout() time.Duration {
	var d time.Duration
	switch {
	case m.tried.isLast && len(m.tried.slow) > 0:
		d = time.Until(m.deadline) / 2
	case m.tried.isLast:
		d = m.old.relay.opts.Timeout
	}
	return max(d, m.old.relay.timeouts.step)
}

// begin waits until the migrationLimiter allows another migration away from the old origin. It returns a context with
// the migration's deadline.
func (m *sessionMigration) begin(ctx context.Context) (context.Context, context.CancelFunc, error) {
	end := m.deadline
	if end.IsZero() {
		end = m.start.Add(m.old.relay.timeouts.queue)
	}
	parked, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	if err := m.acquireSlot(parked, "from "+m.old.link.Origin); err != nil {
		return nil, nil, err
	}
	if m.deadline.IsZero() {
		m.deadline = time.Now().Add(m.old.relay.timeouts.migration)
	}
	ctx, cancel = context.WithDeadline(ctx, m.deadline)
	return ctx, cancel, nil
}

// prepare sends DESCRIBE and all SETUP requests to the new origin.
func (m *sessionMigration) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.stepTimeout())
	defer cancel()
	if err := m.describe(ctx); err != nil {
		return err
	}
	for _, s := range m.old.listSessions() {
		if err := m.setUp(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// roundTrip sends a request to the new origin and waits for a 200 response.
func (m *sessionMigration) roundTrip(ctx context.Context, tx *originTransaction) (*wire.Response, error) {
	tx.upstream, tx.done = m.next, make(chan transactionResult, 1)
	if err := m.next.send(tx); err != nil {
		return nil, &migrationError{reasonRefused, err}
	}
	res, err := tx.wait(ctx)
	if err == nil {
		m.next.link.Search.Note(m.next.link.Origin, answerOf(tx.req, res, nil))
	}
	switch {
	case err != nil && ctx.Err() != nil:
		if ctx.Err() == context.DeadlineExceeded { // report the timeout, so that queued migrations avoid this origin
			m.next.link.Fail(fmt.Errorf("no response to %s: %w", tx.req.Method, err))
			m.tried.noteSlow(m.next.link.Origin)
		}
		return nil, &migrationError{reasonTimeout, err}
	case err != nil:
		m.tried.died = true
		return nil, &migrationError{reasonRefused, err}
	case res.Code == 401:
		return nil, &migrationError{reasonCredentials, nil}
	case res.Code != 200:
		return nil, &migrationError{reasonRefused, fmt.Errorf("%s failed with status %d", tx.req.Method, res.Code)}
	}
	return res, nil
}

// firstRoundTrip is roundTrip for the first request to an origin. It uses a short timeout while other origins remain to
// be tried.
func (m *sessionMigration) firstRoundTrip(ctx context.Context, tx *originTransaction) (*wire.Response, error) {
	if m.tried.fullTimeout || m.tried.isLast {
		return m.roundTrip(ctx, tx)
	}
	short, cancel := context.WithTimeout(ctx, m.old.relay.timeouts.firstResponse)
	defer cancel()
	return m.roundTrip(short, tx)
}

// describe fetches the new origin's SDP and checks that it is compatible with the viewer's.
func (m *sessionMigration) describe(ctx context.Context) error {
	var describe *wire.Request
	var original *advertisedTracks
	m.old.locked(func() { describe, original = m.old.describeRequest, m.old.viewerTracks() })
	res, err := m.firstRoundTrip(ctx, &originTransaction{req: cloneRequest(describe)})
	if err != nil {
		return err
	}
	return m.adoptSDP(describe, original, res)
}

// adoptSDP checks that the SDP in res, the new origin's response to describe, is compatible with the viewer's original
// one, and maps the viewer's control URLs to it.
func (m *sessionMigration) adoptSDP(describe *wire.Request, original *advertisedTracks, res *wire.Response) error {
	if !isSDP(res) {
		return &migrationError{reasonSDPMismatch, errors.New("the response has no SDP")}
	}
	m.next.handleDescribe(res)
	// teaches the URL mapper the base and control URLs
	m.next.rewriteResponse(&originTransaction{req: describe}, res, responseRewrite{})
	m.next.mu.Lock()
	m.next.describeRequest, m.next.originalTracks = describe, original
	m.sdp = m.next.sdp
	m.next.mu.Unlock()
	has, had := m.sdp, original.sdp
	switch {
	case has == nil || !sdp.Compatible(had, has, m.old.relay.opts.Strict):
		return &migrationError{reasonSDPMismatch, errors.New("the tracks differ")}
	case had.IsVOD() != has.IsVOD() || had.IsVOD() && had.Range() != has.Range():
		return &migrationError{reasonSDPMismatch, errors.New("the duration differs")}
	case !m.mapControls(original, res):
		return &migrationError{reasonSDPMismatch, errors.New("the control URLs cannot be mapped")}
	}
	return nil
}

// setUp creates one session with all of its tracks on the new origin.
func (m *sessionMigration) setUp(ctx context.Context, s *session) error {
	ms := &migratingSession{session: s, tracks: s.listTracks()}
	m.sessions = append(m.sessions, ms)
	for _, t := range ms.tracks {
		channels, ok := m.next.claimChannels(t.source.Load().channels)
		if !ok {
			return &migrationError{reasonRefused, errors.New("no free interleaved channels")}
		}
		req := cloneRequest(t.setupRequest)
		setHeader(&req.Header, "User-Agent", userAgent)
		res, err := m.roundTrip(ctx, &originTransaction{
			req: req, originSessionID: ms.id, transport: t.transport.forOrigin(channels),
		})
		if err != nil {
			return err
		}
		id, timeout, ok := parseSession(res.Header.Get("Session"))
		agreed := parseInterleaved(res.Header.Get("Transport"), channels)
		if ok && ms.id == "" {
			ms.id, ms.timeout = id, timeout
		} else if res.Header.Get("Session") == "" && ms.id != "" { // some origins send it only once
			id, ok = ms.id, true
		}
		if !ok || agreed == nil || id != ms.id || m.hasDuplicateID(ms) {
			return &migrationError{
				reasonRefused, fmt.Errorf("invalid SETUP response: Session %.40q, Transport %.80q",
					res.Header.Get("Session"), res.Header.Get("Transport")),
			}
		}
		ms.channels = append(ms.channels, agreed.Channels)
	}
	return nil
}

// hasDuplicateID reports whether the new origin has given the same ID to another session.
func (m *sessionMigration) hasDuplicateID(ms *migratingSession) bool {
	return slices.ContainsFunc(m.sessions, func(o *migratingSession) bool { return o != ms && o.id == ms.id })
}

// keepaliveInterval returns how often the relay must send keep-alives because the new origin's timeout is shorter than
// the one announced to the viewer. It returns 0 if the viewer's keep-alives suffice.
func (ms *migratingSession) keepaliveInterval() time.Duration {
	if ms.timeout == 0 || ms.timeout >= ms.session.keepalive.timeout {
		return 0
	}
	return max(ms.timeout/2, time.Second)
}

// switchOver sends PLAY to the new origin, replays the parked requests and binds the sessions to the new connection.
// Media flows from the first PLAY on.
func (m *sessionMigration) switchOver(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, max(m.old.relay.timeouts.migration, m.stepTimeout()))
	defer cancel()
	now := time.Now()
	for _, ms := range m.sessions {
		ms.session.beginSplice(now)
		m.install(ms)
	}
	for _, ms := range m.sessions {
		if !ms.session.playing.Load() {
			ms.session.saveResumeRange(m.sdp.IsVOD())
			continue
		}
		if err := m.play(ctx, ms); err != nil {
			return err
		}
	}
	return m.replayParked(ctx)
}

// play resumes one session on the new origin, at its current position if the stream is seekable.
func (m *sessionMigration) play(ctx context.Context, ms *migratingSession) error {
	ctx, cancel := context.WithTimeout(ctx, m.stepTimeout())
	defer cancel()
	ms.session.mu.Lock()
	saved := ms.session.play.request
	ms.session.mu.Unlock()
	req := cloneRequest(saved)
	if ms.session.playhead.known && ms.session.needsPosition(m.sdp.IsVOD()) {
		setHeader(&req.Header, "Range", ms.session.position().String())
	}
	m.next.reader.isPlaying.Store(!ms.session.isUDP())
	onResponse := func(res *wire.Response) {
		if res.Code == 200 {
			ms.session.onPlay(m.next, req, res, false)
		}
	}
	_, err := m.roundTrip(ctx, &originTransaction{req: req, originSessionID: ms.id, onResponse: onResponse})
	return err
}

// install routes the new origin's media for one session to the viewer.
func (m *sessionMigration) install(ms *migratingSession) {
	m.next.mu.Lock()
	defer m.next.mu.Unlock()
	m.next.incoming[ms.id] = ms.session
	rt := m.next.routes.Load()
	for i, t := range ms.tracks {
		has := &m.sdp.Media[t.index]
		if t.splicer != nil {
			t.splicer.gate.updateParamSets(t.media.Fmtp, has.Fmtp)
		}
		t.source.Store(&originTrackRef{m.next, ms.channels[i], t.splicer, sdp.MapPayloadTypes(&t.media, has)})
		m.next.channels[byte(ms.channels[i][0])], m.next.channels[byte(ms.channels[i][1])] = true, true
		rt = rt.with(t)
	}
	m.next.routes.Store(rt)
}

// replayParked sends the new origin the viewer's requests that were queued during the migration, in order, and then
// commits the migration.
func (m *sessionMigration) replayParked(ctx context.Context) error {
	for {
		tx, err := m.commit()
		if tx == nil {
			return err
		}
		tx.dropSetup()
		tx.transport, tx.upstream = "", m.next
		for _, ms := range m.sessions {
			if ms.session == tx.session {
				tx.originSessionID = ms.id
			}
		}
		switch err := m.next.forward(ctx, tx); {
		case err != nil && m.next.isClosed():
			tx.dropSetup()
			m.old.requeue([]*originTransaction{tx})
			return &migrationError{reasonRefused, err}
		case err != nil:
			tx.conn.refuse(tx, proxy.Refused(err))
		}
	}
}

// commit completes a migration by binding the sessions to the connection to the new origin. If a viewer's request is
// still queued (parked), commit returns that request instead. It tears down sessions that ended during the migration.
func (m *sessionMigration) commit() (*originTransaction, error) {
	tx, ended, err := m.swap()
	for _, origin := range ended {
		m.next.teardownOrphan(origin)
	}
	return tx, err
}

func (m *sessionMigration) swap() (parked *originTransaction, ended []string, err error) {
	m.old.mu.Lock()
	defer m.old.mu.Unlock()
	if len(m.old.parked) > 0 {
		parked, m.old.parked = m.old.parked[0], m.old.parked[1:]
		return parked, nil, nil
	}
	m.next.mu.Lock()
	defer m.next.mu.Unlock()
	if m.next.err != nil {
		return nil, nil, &migrationError{reasonRefused, m.next.err}
	}
	for _, ms := range m.sessions {
		if ms.session.rebind(&originSessionRef{m.next, ms.id}) {
			m.next.sessions[ms.id] = ms.session
			ms.session.keepalive.interval.Store(int64(ms.keepaliveInterval()))
		} else {
			ended = append(ended, ms.id)
			// the viewer's channels may already have been reused
			m.next.routes.Store(m.next.routes.Load().without(ms.session))
		}
	}
	m.next.predecessor, m.next.incoming = nil, nil
	clear(m.old.sessions)
	m.old.migrating, m.old.successor = false, m.next
	m.old.viewer.upstream.CompareAndSwap(m.old, m.next)
	return nil, ended, nil
}
