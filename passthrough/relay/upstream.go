package relay

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/auth"
	"weir/proxy/moment"
	"weir/proxy/rtp"
	"weir/proxy/rtsp"
	"weir/proxy/sdp"
	"weir/proxy/wire"
)

// readBuffer is what is read from an origin at once, in bytes: more than one
// interleaved frame can have (RFC 2326 §10.12).
const readBufferSize = 72 << 10

// farewell is how long an origin may take to answer a last TEARDOWN, but in tests.
const teardownTimeout = 500 * time.Millisecond

// A leg is the connection to an origin on behalf of one viewer's connection. Its
// read goroutine hands media on and answers out.
type upstreamConn struct {
	relay  *Relay
	viewer *viewerConn // that dialled it, and is told when it fails
	link   *proxy.Link
	nc     net.Conn // link, or TLS over it
	urls   *urlMapper
	log    *zap.Logger

	requestURL      string // the URL it was made for, as the viewer wrote it
	creds           auth.Client
	hasCredentials  bool               // credentials are the edge's, not the viewer's
	cancelMigration context.CancelFunc // ends a move
	reader          *batchReader
	in              *readBuffer           // nil while there is nothing to read
	gotMedia        bool                  // media, since settle has last looked
	gotMessage      bool                  // a message has come
	described       *proxy.DescribeResult // what an earlier rung has asked here, until the viewer has
	routes          atomic.Pointer[routingTable]
	done            chan struct{}     // closed when read has returned
	stall           rtp.StallDetector // of media, from PLAY on
	nextStallCheck  moment.Time       // until when it is not found silent
	handover        handoverState

	mu                   sync.Mutex // taken before Relay.mu and session.mu, and before that of the leg to which sessions move
	cseq                 int
	pending              []*exchange // sent and not answered, in order
	responseTimer        *time.Timer // runs while there are any
	responses            int
	responsesAtIdleCheck int                 // answers when rest last looked
	idleTimer            *time.Timer         // calls rest
	sessions             map[string]*session // by the origin's id
	channels             [256]bool           // interleaved channels in use
	sdp                  *sdp.Session        // nil: not known
	drained              chan struct{}       // not nil: by us it is over; closed when nothing is pending
	err                  error               // why it is over
	predecessor          *upstreamConn       // whose sessions are on their way here; nil: none are
	migrationState                           // for a move
}

// dial connects to an origin. target, if there is one, is the URL to ask for
// there in place of the upstream's.
func (c *viewerConn) dial(ctx context.Context, request string, want proxy.DialRequest, target *url.URL) (*upstreamConn, error) {
	found := c.rc.TakeDescribeResult()
	if found == nil || want.Origin != "" {
		found.Close()
		link, nc, err := c.connect(ctx, want)
		if err != nil {
			return nil, proxy.Refused(err)
		}
		found = &proxy.DescribeResult{Link: link, Conn: nc}
	}
	link, nc := found.Link, found.Conn
	u := *link.URL
	if target != nil {
		u.Path, u.RawPath, u.RawQuery = target.Path, target.RawPath, target.RawQuery
	}
	uc := c.newUpstream(link, nc, request, &u)
	uc.cseq, uc.gotMessage, uc.described = found.CSeq, found.Answer != nil, found
	if old := c.upstream.Load(); old != nil {
		uc.inherit(old)
	}
	c.startUpstream(ctx, uc)
	return uc, nil
}

// newLeg makes a leg of a connection to an origin that is asked for u.
func (c *viewerConn) newUpstream(link *proxy.Link, nc net.Conn, request string, u *url.URL) *upstreamConn {
	uc := &upstreamConn{relay: c.relay, viewer: c, link: link, nc: nc, stall: rtp.StallDetector{Paced: true}, urls: newURLMapper(request, c.rc.Viewer.Path, u), requestURL: request,
		log: c.log.With(zap.String("origin", link.Origin)), reader: newBatchReader(nc, c.relay.opts.Beat, c.relay.epoch), done: make(chan struct{}),
		sessions: map[string]*session{}, migrationState: migrationState{wake: make(chan struct{}, 1)}}
	if user := link.URL.User; user != nil {
		uc.creds.User = user.Username()
		uc.creds.Password, _ = user.Password()
		uc.hasCredentials = true
	}
	uc.routes.Store(newRoutingTable())
	return uc
}

// begin has a leg read; life is the connection's, and that of legs to which its
// sessions move.
func (c *viewerConn) startUpstream(connCtx context.Context, uc *upstreamConn) {
	ctx, abort := context.WithCancel(connCtx)
	uc.cancelMigration = abort
	uc.responseTimer = time.AfterFunc(time.Hour, func() { c.guard(uc.onResponseTimeout) })
	uc.responseTimer.Stop()
	uc.idleTimer = time.AfterFunc(rtsp.SessionTimeout, func() { c.guard(uc.closeIfIdle) })
	c.spawn(func() {
		defer context.AfterFunc(c.crashed, func() { c.guard(func() { uc.fail(errClosed) }) })()
		uc.run(ctx, connCtx)
	})
}

// inherit takes over what was learnt of the stream by the leg before, if that was
// to the same place: origins close what is idle between DESCRIBE and SETUP.
func (uc *upstreamConn) inherit(old *upstreamConn) {
	if uc.urls.origin != old.urls.origin || uc.urls.originPath != old.urls.originPath || uc.urls.originQuery != old.urls.originQuery {
		return
	}
	old.mu.Lock()
	defer old.mu.Unlock()
	uc.urls, uc.requestURL, uc.sdp, uc.describeRequest, uc.originalTracks = old.urls, old.requestURL, old.sdp, old.describeRequest, old.originalTracks
}

// connect goes as far as TLS, where there is any; who fails there makes room for
// the next.
func (c *viewerConn) connect(ctx context.Context, want proxy.DialRequest) (link *proxy.Link, nc net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.relay.opts.Timeout)
	defer cancel()
	var failed error
	for range maxRetries {
		if link, err = c.relay.Env.Upstream.DialRTSP(ctx, want); err != nil {
			return nil, nil, cmp.Or(failed, err) // who was there says more than that nobody is left
		}
		if nc, err = handshake(ctx, link, min(c.relay.timeouts.step, c.relay.opts.Timeout/2)); err == nil {
			return link, nc, nil
		}
		link.Fail(err)
		link.Close()
		failed = err
		want.Avoid = append(slices.Clone(want.Avoid), link.Origin)
	}
	return nil, nil, failed
}

// handshake takes no longer than most, so that there is time for another origin.
func handshake(ctx context.Context, link *proxy.Link, limit time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return link.Secure(ctx)
}

// send sends an exchange's request as the origin is to see it.
func (uc *upstreamConn) send(ex *exchange) error {
	target, err := uc.urls.toOrigin(ex.req.URL)
	if err != nil {
		return &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
	}
	if err := uc.enqueue(ex); err != nil {
		return err
	}
	out := &wire.Request{Method: ex.req.Method, URL: target, Body: ex.req.Body}
	out.Header = requestHeader(withoutHeaders(ex.req.Header, uc.droppedHeaders(ex)...), uc.headerRewrite(ex, target))
	uc.write(out.Append(nil))
	return nil
}

// enqueue assigns ex its CSeq and adds it to the pending requests. It fails if the connection has ended.
func (uc *upstreamConn) enqueue(ex *exchange) error {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	if uc.err != nil {
		return uc.err
	}
	if ex.session != nil {
		ex.paused = ex.session.onRequest(ex.req.Method) || ex.paused // it may be asked twice, with credentials
		ex.req = ex.session.withResumeRange(ex.req)
	}
	uc.noteDigest(ex.req)
	uc.cseq++
	ex.cseq = strconv.Itoa(uc.cseq)
	if uc.pending = append(uc.pending, ex); len(uc.pending) == 1 {
		uc.responseTimer.Reset(uc.relay.opts.Timeout)
	}
	return nil
}

// foreign are the fields that are nothing to the origin unless the relay says
// what they mean there.
func (uc *upstreamConn) droppedHeaders(ex *exchange) (names []string) {
	if ex.session == nil && ex.originSessionID == "" {
		names = append(names, "Session")
	}
	if ex.transport == "" {
		names = append(names, "Transport")
	}
	return names
}

// change is what a request's header becomes.
func (uc *upstreamConn) headerRewrite(ex *exchange, target string) requestRewrite {
	c := requestRewrite{cseq: ex.cseq, via: uc.relay.id, credentials: uc.hasCredentials, urls: uc.urls,
		authorization: uc.creds.Authorization(ex.req.Method, target)}
	if c.session = ex.originSessionID; c.session == "" && ex.session != nil {
		c.session = ex.session.binding.Load().id
	}
	c.transport = ex.transport
	return c
}

// write writes to the origin; whole calls come one after another. An origin that
// takes nothing is as good as dead.
func (uc *upstreamConn) write(b []byte) {
	uc.nc.SetWriteDeadline(time.Now().Add(uc.relay.opts.Timeout)) //nolint:errcheck // the write says it
	if _, err := uc.nc.Write(b); err != nil {
		uc.fail(err)
	}
}

// tell sends a request that no viewer has made.
func (uc *upstreamConn) sendInternal(method string, s *session) {
	req := &wire.Request{Method: method, URL: s.url()}
	req.Header.Add("User-Agent", "Weir")
	req.Header.Add("CSeq", "")
	req.Header.Add("Session", "")
	uc.send(&exchange{req: req, session: s, upstream: uc}) //nolint:errcheck // if it is over, so is the session
}

// asked takes a request of the origin.
func (uc *upstreamConn) handleRequest(req *wire.Request) {
	switch {
	case req.Method == "REDIRECT": // it wants to drain; viewers would not understand
		uc.log.Debug("origin asks its viewers to leave")
		if uc.canHandOver() {
			uc.requestHandover(errRedirect)
		}
	case uc.viewer.forwardOriginRequest(uc, req):
		return
	}
	res := &wire.Response{Code: 200, Phrase: "OK"}
	uc.reply(res, req.Header.Get("CSeq"))
}

// reply answers a request of the origin's.
func (uc *upstreamConn) reply(res *wire.Response, cseq string) {
	f := requestRewrite{cseq: cseq, via: uc.relay.id, urls: uc.urls}
	if s := uc.sessionByViewerID(res.Header.Get("Session")); s != nil {
		f.session = s.binding.Load().id
	}
	out := &wire.Response{Code: res.Code, Phrase: res.Phrase, Header: requestHeader(res.Header, f), Body: res.Body}
	uc.write(out.Append(nil))
}

// only returns the session of a viewer's id on this leg.
func (uc *upstreamConn) sessionByViewerID(header string) *session {
	id, _, _ := parseSession(header)
	uc.mu.Lock()
	defer uc.mu.Unlock()
	for _, s := range uc.sessions {
		if s.id == id {
			return s
		}
	}
	return nil
}

// toViewer is the header of an origin's request as the viewer may see it.
func (uc *upstreamConn) rewriteOriginRequest(h wire.Header, cseq string) wire.Header {
	f := responseRewrite{cseq: cseq, urls: uc.urls}
	id, _, _ := parseSession(h.Get("Session"))
	uc.mu.Lock()
	s := uc.sessions[id]
	uc.mu.Unlock()
	f.session = uc.sessionHeader(s)
	return headerForViewer(h, f)
}

func (uc *upstreamConn) sessionHeader(s *session) string {
	if s == nil {
		return ""
	}
	return formatSession(s.id, s.keepalive.timeout)
}

// locked calls f with l.mu held, and releases the lock even if f panics.
func (uc *upstreamConn) locked(f func()) {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	f()
}

// read serves the origin's side until it ends, and then brings the sessions that
// are left to another origin: what knows of their media is this goroutine's.
func (uc *upstreamConn) run(ctx, connCtx context.Context) {
	defer close(uc.done)
	defer uc.cancelMigration()
	defer uc.fail(errClosed) // has an effect only after a panic
	m, err := uc.readLoop(ctx, connCtx)
	if m != nil {
		uc.teardownForHandover(m)
	}
	uc.fail(err)
	uc.releaseHeld()
	uc.releaseBuffer()
	uc.migrate(ctx, connCtx, m)
}

// serve reads until the connection ends, or the sessions are to leave it: then
// there is a move that has found another.
func (uc *upstreamConn) readLoop(ctx, connCtx context.Context) (*migration, error) {
	for {
		err := uc.readNext()
		if isInterrupt(err) {
			if m := uc.pollHandover(ctx, connCtx); m != nil {
				return m, m.cause
			}
		} else if err != nil {
			return nil, err
		}
	}
}

// next takes what comes next: media in place, or a message.
func (uc *upstreamConn) readNext() error {
	if err := uc.acquireBuffer(); err != nil {
		return err
	}
	b, err := uc.in.Peek(1)
	if err != nil {
		return err
	}
	if b[0] == '$' {
		return uc.forwardFrames()
	}
	var m any
	uc.reader.deferInterrupt(func() { m, err = uc.in.msgs.Next() })
	if isInterrupt(err) { // what has been read of it is lost
		return io.ErrUnexpectedEOF
	} else if err != nil {
		return err
	}
	uc.gotMessage = true
	switch m := m.(type) {
	case *wire.Response:
		uc.handleResponse(m)
	case *wire.Request:
		uc.handleRequest(m)
	case *wire.Frame: // behind a blank line
		uc.forwardFrame(m.Channel, m.Payload)
	}
	return nil
}

// An inbox is a buffer to read into. Legs share a pool of them: one is held from
// when there is something to read until all that has been read is dealt with. It
// is then still in the processor's cache for the next leg.
type readBuffer struct {
	*bufio.Reader
	msgs *wire.Reader
}

func newReadBuffer() any {
	br := bufio.NewReaderSize(nil, readBufferSize)
	return &readBuffer{br, wire.NewLenientReader(br)}
}

// open waits for something to read, and then has a buffer for it.
func (uc *upstreamConn) acquireBuffer() error {
	if uc.in != nil && uc.in.Buffered() > 0 {
		return nil
	}
	uc.releaseBuffer()
	if err := uc.reader.waitReadable(); err != nil {
		return err
	}
	uc.in = uc.relay.readBuffers.Get().(*readBuffer)
	uc.in.Reset(uc.reader)
	uc.in.msgs.Resume(uc.gotMessage)
	return nil
}

// shut gives the buffer back.
func (uc *upstreamConn) releaseBuffer() {
	if uc.in != nil {
		uc.in.Reset(nil)
		uc.relay.readBuffers.Put(uc.in)
		uc.in = nil
	}
}

// response finds the request that an answer is for, by its number, or by its
// place where an origin gives none.
func (uc *upstreamConn) handleResponse(res *wire.Response) {
	if res.Code < 200 { // 100 Continue says nothing
		return
	}
	ex := uc.dequeue(res.Header.Get("CSeq"))
	switch {
	case ex == nil:
		uc.log.Debug("answer to no question", zap.Int("code", res.Code))
	case res.Code == 401 && !ex.authRetried && uc.creds.HandleChallenge(res.Header):
		ex.authRetried = true
		if err := uc.send(ex); err != nil {
			uc.complete(ex, exchangeResult{err: err})
		}
	case res.Code == 401 && uc.hasCredentials: // it is the edge that was not let in
		err := &proxy.Refusal{Reason: proxy.OriginRefused}
		if !uc.hasSessions() { // close the connection, so that the next attempt passes the upstream's login backoff
			uc.link.Fail(err)
			uc.fail(errClosed)
		}
		uc.complete(ex, exchangeResult{err: err})
	case uc.holdResponse(ex, res):
	default:
		if uc.hasCredentials && res.Code == 200 && (ex.req.Method == "DESCRIBE" || ex.req.Method == "SETUP") {
			uc.link.Fail(nil) // reports a successful login
		}
		uc.complete(ex, exchangeResult{res: res})
	}
}

// dequeue removes and returns the pending request with the given CSeq, or the oldest one if cseq is empty. It returns
// nil if there is none.
func (uc *upstreamConn) dequeue(cseq string) *exchange {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	uc.responses++
	i := slices.IndexFunc(uc.pending, func(ex *exchange) bool { return cseq == "" || ex.cseq == cseq })
	if i < 0 {
		return nil
	}
	ex := uc.pending[i]
	uc.pending = slices.Delete(uc.pending, i, i+1)
	switch uc.responseTimer.Stop(); {
	case len(uc.pending) > 0:
		uc.responseTimer.Reset(uc.relay.opts.Timeout)
	case uc.drained != nil:
		close(uc.drained)
		uc.drained = nil
	}
	return ex
}

// give brings an outcome to whoever waits for it.
func (uc *upstreamConn) complete(ex *exchange, o exchangeResult) {
	if ex.onResponse != nil && o.err == nil {
		ex.onResponse(o.res)
	}
	switch {
	case ex.done != nil:
		ex.done <- o
		return
	case ex.conn == nil:
		return
	case o.err == nil:
		o.err = uc.finishExchange(ex, o.res)
	}
	if o.err != nil {
		ex.conn.refuse(ex, proxy.Refused(o.err))
	}
}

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
		uc.idleTimer.Reset(rtsp.SessionTimeout)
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
