package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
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

// A standing is a session as it stands at the next origin.
type migratingSession struct {
	session  *session
	id       string // its id there
	timeout  time.Duration
	tracks   []*track
	channels [][2]int
}

// seek finds an origin with the same stream, and has it set up the sessions. It
// plays nothing yet.
func (m *migration) tryOrigin(ctx, connCtx context.Context) error {
	c := m.old.viewer
	ctx, cancel, err := m.begin(ctx)
	if err != nil {
		return err
	}
	defer cancel()
	link, nc, err := c.connect(ctx, proxy.DialRequest{Path: c.rc.Viewer.Path, Avoid: m.tried.avoid})
	if err != nil {
		return &migrationError{reasonNoOrigin, err}
	}
	m.tried.avoid = append(m.tried.avoid, link.Origin)
	m.next = c.newUpstream(link, nc, m.old.requestURL, link.URL)
	m.next.predecessor = m.old
	if m.stallGrace > 0 {
		m.next.handover.backoff, m.next.handover.retryAt = m.stallGrace, time.Now().Add(m.stallGrace)
		m.next.nextStallCheck.Store(m.next.handover.retryAt)
	}
	c.startUpstream(connCtx, m.next)
	if err := m.acquireSlot(ctx, "to "+link.Origin); err != nil {
		return err
	}
	return m.prepare(ctx)
}

// turn waits until it is this move's turn to leave, and returns a context for all that
// follows.
func (m *migration) begin(ctx context.Context) (context.Context, context.CancelFunc, error) {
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

// prepare has the next origin describe the stream and set up the sessions.
func (m *migration) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.old.relay.timeouts.step)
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

// ask sends a request to the next origin.
func (m *migration) roundTrip(ctx context.Context, ex *exchange) (*wire.Response, error) {
	ex.upstream, ex.done = m.next, make(chan exchangeResult, 1)
	if err := m.next.send(ex); err != nil {
		return nil, &migrationError{reasonRefused, err}
	}
	res, err := ex.wait(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		if ctx.Err() == context.DeadlineExceeded { // those who come behind are not to wait, too
			m.next.link.Fail(fmt.Errorf("no answer to %s: %w", ex.req.Method, err))
		}
		return nil, &migrationError{reasonTimeout, err}
	case err != nil:
		m.tried.died = true
		return nil, &migrationError{reasonRefused, err}
	case res.Code == 401:
		return nil, &migrationError{reasonCredentials, nil}
	case res.Code != 200:
		return nil, &migrationError{reasonRefused, fmt.Errorf("%s answered %d", ex.req.Method, res.Code)}
	}
	return res, nil
}

// hurry sends the first request to the next origin, who is not waited for as long as
// there is another.
func (m *migration) firstRoundTrip(ctx context.Context, ex *exchange) (*wire.Response, error) {
	if m.tried.fullTimeout || !proxy.OriginsOf(m.old.relay.Env.Upstream).Others(m.old.viewer.rc.Viewer.Path, m.tried.avoid...) {
		return m.roundTrip(ctx, ex)
	}
	short, cancel := context.WithTimeout(ctx, m.old.relay.timeouts.firstResponse)
	defer cancel()
	res, err := m.roundTrip(short, ex)
	if short.Err() != nil && ctx.Err() == nil {
		m.tried.slow = append(m.tried.slow, m.next.link.Origin)
	}
	return res, err
}

// describe asks what the next origin has, and compares.
func (m *migration) describe(ctx context.Context) error {
	var asks *wire.Request
	var told *viewerTracks
	m.old.locked(func() { asks, told = m.old.describeRequest, m.old.viewerTracks() })
	res, err := m.firstRoundTrip(ctx, &exchange{req: cloneRequest(asks)})
	if err != nil {
		return err
	}
	if !isSDP(res) {
		return &migrationError{reasonSDPMismatch, errors.New("none")}
	}
	m.next.handleDescribe(res)
	m.next.rewriteResponse(&exchange{req: asks}, res, responseRewrite{}) // learns names
	m.next.mu.Lock()
	m.next.describeRequest, m.next.originalTracks = asks, told
	m.sdp = m.next.sdp
	m.next.mu.Unlock()
	has, had := m.sdp, told.sdp
	switch {
	case has == nil || !sdp.Compatible(had, has, m.old.relay.opts.Strict):
		return &migrationError{reasonSDPMismatch, errors.New("another stream")}
	case had.IsVOD() != has.IsVOD() || had.IsVOD() && had.Range() != has.Range():
		return &migrationError{reasonSDPMismatch, errors.New("of another length")}
	case !m.mapControls(told, res):
		return &migrationError{reasonSDPMismatch, errors.New("its tracks cannot be told by their names")}
	}
	return nil
}

// setUp makes a session at the next origin.
func (m *migration) setUp(ctx context.Context, s *session) error {
	ms := &migratingSession{session: s, tracks: s.listTracks()}
	m.sessions = append(m.sessions, ms)
	for _, t := range ms.tracks {
		channels, ok := m.next.claimChannels(t.source.Load().channels)
		if !ok {
			return &migrationError{reasonRefused, errors.New("no channels")}
		}
		req := cloneRequest(t.setupRequest)
		setHeader(&req.Header, "User-Agent", userAgent)
		res, err := m.roundTrip(ctx, &exchange{req: req, originSessionID: ms.id, transport: t.transport.forOrigin(channels)})
		if err != nil {
			return err
		}
		id, timeout, ok := parseSession(res.Header.Get("Session"))
		agreed := parseInterleaved(res.Header.Get("Transport"), channels)
		if ok && ms.id == "" {
			ms.id, ms.timeout = id, timeout
		} else if res.Header.Get("Session") == "" && ms.id != "" { // some name it once
			id, ok = ms.id, true
		}
		if !ok || agreed == nil || id != ms.id || m.hasDuplicateID(ms) {
			return &migrationError{reasonRefused, fmt.Errorf("SETUP answered with Session %.40q, Transport %.80q", res.Header.Get("Session"), res.Header.Get("Transport"))}
		}
		ms.channels = append(ms.channels, agreed.Channels)
	}
	return nil
}

// taken reports whether another session has the same id at the next origin.
func (m *migration) hasDuplicateID(ms *migratingSession) bool {
	return slices.ContainsFunc(m.sessions, func(o *migratingSession) bool { return o != ms && o.id == ms.id })
}

// alive is how often the next origin is to hear of a session, 0 if the viewer does
// that: he was told another time-out.
func (ms *migratingSession) keepaliveInterval() time.Duration {
	if ms.timeout == 0 || ms.timeout >= ms.session.keepalive.timeout {
		return 0
	}
	return max(ms.timeout/2, time.Second)
}

// enter has the next origin play, gives it what the viewers have asked meanwhile,
// and makes it the sessions' place. Media comes from the first PLAY on.
func (m *migration) switchOver(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.old.relay.timeouts.migration)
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

// play has a session go on.
func (m *migration) play(ctx context.Context, ms *migratingSession) error {
	ctx, cancel := context.WithTimeout(ctx, m.old.relay.timeouts.step)
	defer cancel()
	ms.session.mu.Lock()
	saved := ms.session.play.request
	ms.session.mu.Unlock()
	req := cloneRequest(saved)
	if ms.session.playhead.known && ms.session.needsPosition(m.sdp.IsVOD()) {
		setHeader(&req.Header, "Range", ms.session.position().String())
	}
	m.next.reader.isPlaying.Store(!ms.session.isUDP())
	heed := func(res *wire.Response) {
		if res.Code == 200 {
			ms.session.onPlay(m.next, req, res, false)
		}
	}
	_, err := m.roundTrip(ctx, &exchange{req: req, originSessionID: ms.id, onResponse: heed})
	return err
}

// install lets the next origin's media pass to the viewer.
func (m *migration) install(ms *migratingSession) {
	m.next.mu.Lock()
	defer m.next.mu.Unlock()
	rt := m.next.routes.Load()
	for i, t := range ms.tracks {
		has := &m.sdp.Media[t.index]
		if t.splicer != nil {
			t.splicer.gate.updateParamSets(t.media.Fmtp, has.Fmtp)
		}
		t.source.Store(&trackSource{m.next, ms.channels[i], t.splicer, sdp.MapPayloadTypes(&t.media, has)})
		m.next.channels[byte(ms.channels[i][0])], m.next.channels[byte(ms.channels[i][1])] = true, true
		rt = rt.with(t)
	}
	m.next.routes.Store(rt)
}

// settle ends the move: what has waited goes to the next origin first, in order.
func (m *migration) replayParked(ctx context.Context) error {
	for {
		ex, err := m.commit()
		if ex == nil {
			return err
		}
		ex.dropSetup()
		ex.transport, ex.upstream = "", m.next
		for _, ms := range m.sessions {
			if ms.session == ex.session {
				ex.originSessionID = ms.id
			}
		}
		switch err := m.next.forward(ctx, ex); {
		case err != nil && m.next.isClosed():
			ex.dropSetup()
			m.old.requeue([]*exchange{ex})
			return &migrationError{reasonRefused, err}
		case err != nil:
			ex.conn.refuse(ex, proxy.Refused(err))
		}
	}
}

// publish makes the next leg the sessions' place, unless something waits still,
// which it returns. What has ended meanwhile ends there, too.
func (m *migration) commit() (*exchange, error) {
	ex, ended, err := m.swap()
	for _, origin := range ended {
		m.next.teardownOrphan(origin)
	}
	return ex, err
}

func (m *migration) swap() (parked *exchange, ended []string, err error) {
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
		if ms.session.rebind(&originSession{m.next, ms.id}) {
			m.next.sessions[ms.id] = ms.session
			ms.session.keepalive.interval.Store(int64(ms.keepaliveInterval()))
		} else {
			ended = append(ended, ms.id)
			m.next.routes.Store(m.next.routes.Load().without(ms.session)) // its channels are others' now
		}
	}
	m.next.predecessor = nil
	clear(m.old.sessions)
	m.old.migrating, m.old.successor = false, m.next
	m.old.viewer.upstream.CompareAndSwap(m.old, m.next)
	return nil, ended, nil
}
