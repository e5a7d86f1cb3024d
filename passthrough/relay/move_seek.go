package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/proxy/wire"
)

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
	link, nc, err := c.connect(ctx, proxy.Want{Path: c.rc.Viewer.Path, Avoid: m.tried.avoid})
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
	case has == nil || !sdp.Same(had, has, m.old.relay.opts.Strict):
		return &migrationError{reasonSDPMismatch, errors.New("another stream")}
	case had.Stored() != has.Stored() || had.Stored() && had.Range() != has.Range():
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
