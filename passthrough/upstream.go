package passthrough

import (
	"bufio"
	"cmp"
	"context"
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
	"weir/proxy/format/auth"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/sys/moment"
)

// readBufferSize is the size of the buffer for reading from an origin. It exceeds the largest interleaved frame (RFC
// 2326 §10.12).
const readBufferSize = 72 << 10

// An upstreamConn is the RTSP connection to an origin on behalf of one viewer connection. Its goroutine (run) forwards
// media and responses to the viewer.
type upstreamConn struct {
	relay  *Relay
	viewer *viewerConn // the connection that dialed it; aborted if failover fails
	link   *proxy.Link
	nc     net.Conn // link, or the TLS connection on top of it
	urls   *urlMapper
	log    *zap.Logger

	requestURL      string // URL of the viewer's first request, verbatim
	creds           auth.Client
	hasCredentials  bool // the edge authenticates to the origin, rather than the viewer
	cancelMigration context.CancelFunc
	reader          *batchReader
	in              *readBuffer           // nil while there is no unread data
	gotMedia        bool                  // RTP has arrived since the last flush
	gotMessage      bool                  // an RTSP message has arrived
	described       *proxy.DescribeResult // DESCRIBE result from an earlier mode; nil once used
	routes          atomic.Pointer[interleavedChannelMap]
	failed          chan struct{}     // closed when the first call of fail returns
	done            chan struct{}     // closed when run returns
	stall           rtp.StallDetector // tracks the gaps in media after PLAY
	nextStallCheck  moment.Time       // stalls are ignored until then
	handover        handoverState

	mu                   sync.Mutex // acquired before Relay.mu, session.mu and the successor's mu
	cseq                 int
	pending              []*originTransaction // sent requests that await a response, in order
	responseTimer        *time.Timer          // runs while pending is not empty
	responses            int
	responsesAtIdleCheck int                 // value of responses at the last closeIfIdle
	idleTimer            *time.Timer         // calls closeIfIdle
	sessions             map[string]*session // keyed by the origin's session ID
	channels             [256]bool           // interleaved channels in use
	sdp                  *sdp.Session        // nil if unknown
	drained              chan struct{}       // set while closing; closed when pending becomes empty
	err                  error               // why the connection closed; nil while open
	predecessor          *upstreamConn       // connection whose sessions are migrating here, or nil
	incoming             map[string]*session // those sessions, keyed by this origin's ID, until they are bound
	migrationState
}

// dial opens a connection to an origin, or reuses the one on which an earlier mode in the handler chain sent DESCRIBE.
// If target is not nil, its path and query replace those of the origin's URL.
func (c *viewerConn) dial(
	ctx context.Context, request string, want proxy.DialRequest, target *url.URL,
) (*upstreamConn, error) {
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

// newUpstream wraps a connection to an origin on which the stream has the URL u.
func (c *viewerConn) newUpstream(link *proxy.Link, nc net.Conn, request string, u *url.URL) *upstreamConn {
	uc := &upstreamConn{relay: c.relay, viewer: c, link: link, nc: nc, stall: rtp.StallDetector{Paced: true},
		urls: newURLMapper(request, c.rc.Viewer.Path, u), requestURL: request,
		log:    c.log.With(zap.String("origin", link.Origin)),
		reader: newBatchReader(nc, c.relay.opts.FlushInterval, c.relay.epoch),
		failed: make(chan struct{}), done: make(chan struct{}),
		sessions: map[string]*session{}, migrationState: migrationState{wake: make(chan struct{}, 1)}}
	if user := link.URL.User; user != nil {
		uc.creds.User = user.Username()
		uc.creds.Password, _ = user.Password()
		uc.hasCredentials = true
	}
	uc.routes.Store(newInterleavedChannelMap())
	return uc
}

// startUpstream starts the timers and the goroutine of uc. connCtx is the context of the viewer connection, which also
// applies to any successors of uc.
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

// inherit copies the SDP and the URL mapping from old, the viewer's previous origin connection, if old was for the same
// stream on the same origin. Origins may close an idle connection between DESCRIBE and SETUP.
func (uc *upstreamConn) inherit(old *upstreamConn) {
	if uc.urls.origin != old.urls.origin || uc.urls.originPath != old.urls.originPath ||
		uc.urls.originQuery != old.urls.originQuery {
		return
	}
	old.mu.Lock()
	defer old.mu.Unlock()
	uc.urls, uc.requestURL, uc.sdp, uc.describeRequest, uc.originalTracks = old.urls, old.requestURL, old.sdp,
		old.describeRequest, old.originalTracks
}

// connect dials an origin and completes the TLS handshake, if any. After a failed handshake it tries the next origin.
func (c *viewerConn) connect(ctx context.Context, want proxy.DialRequest) (link *proxy.Link, nc net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.relay.opts.Timeout)
	defer cancel()
	var failed error
	for range maxRetries {
		if link, err = c.relay.Env.Upstream.DialRTSP(ctx, want); err != nil {
			return nil, nil, cmp.Or(failed, err) // an actual failure is more informative than "no origin left"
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

// handshake performs the link's TLS handshake within limit, which leaves time to try another origin.
func handshake(ctx context.Context, link *proxy.Link, limit time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return link.Secure(ctx)
}

// send rewrites the request in tx for the origin and writes it.
func (uc *upstreamConn) send(tx *originTransaction) error {
	target, err := uc.urls.toOrigin(tx.req.URL)
	if err != nil {
		return &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
	}
	if describesBackChannel(tx.req) && !uc.canSendMedia() && !uc.hasSessions() {
		return errNoBackChannel
	}
	if err := uc.enqueue(tx); err != nil {
		return err
	}
	out := &wire.Request{Method: tx.req.Method, URL: target, Body: tx.req.Body}
	header := withoutHeaders(uc.viewerHeader(tx.req), uc.droppedHeaders(tx)...)
	out.Header = requestHeader(header, uc.headerRewrite(tx, target))
	uc.write(out.Append(nil))
	return nil
}

// enqueue assigns tx its CSeq and adds it to the pending requests. It fails if the connection has ended.
func (uc *upstreamConn) enqueue(tx *originTransaction) error {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	if uc.err != nil {
		return uc.err
	}
	if tx.session != nil {
		// the request may be sent a second time, with credentials
		tx.paused = tx.session.onRequest(tx.req.Method) || tx.paused
		tx.req = tx.session.withResumeRange(tx.req)
	}
	uc.noteDigest(tx.req)
	uc.cseq++
	tx.cseq, tx.sent = strconv.Itoa(uc.cseq), time.Now()
	if uc.pending = append(uc.pending, tx); len(uc.pending) == 1 {
		uc.responseTimer.Reset(uc.relay.opts.Timeout)
	}
	return nil
}

// droppedHeaders returns the headers to remove from a request to the origin: Session if there is no session ID for the
// origin, and Transport if the relay has prepared none.
func (uc *upstreamConn) droppedHeaders(tx *originTransaction) (names []string) {
	if tx.session == nil && tx.originSessionID == "" {
		names = append(names, "Session")
	}
	if tx.transport == "" {
		names = append(names, "Transport")
	}
	return names
}

// headerRewrite returns the header changes for sending tx to the origin.
func (uc *upstreamConn) headerRewrite(tx *originTransaction, target string) requestRewrite {
	c := requestRewrite{cseq: tx.cseq, via: uc.relay.id, credentials: uc.logsIn(tx), urls: uc.urls}
	if c.credentials {
		c.authorization = uc.creds.Authorization(tx.req.Method, target)
	}
	if c.session = tx.originSessionID; c.session == "" && tx.session != nil {
		c.session = tx.session.binding.Load().id
	}
	c.transport = tx.transport
	return c
}

// logsIn reports whether tx gets the edge's credentials, which are meant for playback. A request that may change the
// origin, such as a SET_PARAMETER that moves a camera, otherwise keeps those of its viewer.
func (uc *upstreamConn) logsIn(tx *originTransaction) bool {
	if !uc.hasCredentials {
		return false
	}
	viewerCanWrite := tx.conn != nil && tx.conn.rc.Viewer.CanWrite
	return isPlayback(tx.req) || viewerCanWrite || uc.link.AllowsWrites
}

func isPlayback(req *wire.Request) bool {
	switch req.Method {
	case "OPTIONS", "DESCRIBE", "SETUP", "PLAY", "PAUSE", "GET_PARAMETER", "TEARDOWN":
		return true
	}
	return req.Method == "SET_PARAMETER" && len(req.Body) == 0 // a keepalive
}

// write sends b to the origin. Concurrent calls do not interleave. A write error or timeout fails the connection.
func (uc *upstreamConn) write(b []byte) {
	uc.nc.SetWriteDeadline(time.Now().Add(uc.relay.opts.Timeout)) //nolint:errcheck // the write reports the error
	if _, err := uc.nc.Write(b); err != nil {
		uc.fail(err)
	}
}

// sendInternal sends a request of the relay's own for session s, and ignores the response.
func (uc *upstreamConn) sendInternal(method string, s *session) {
	uc.send(&originTransaction{req: newInternalRequest(method, s.url()), session: s, upstream: uc}) //nolint:errcheck
}

// newInternalRequest returns a request of the relay's own. send fills in its CSeq and Session.
func newInternalRequest(method, url string) *wire.Request {
	h := wire.Header{{Name: "User-Agent", Value: userAgent}, {Name: "CSeq"}, {Name: "Session"}}
	return &wire.Request{Method: method, URL: url, Header: h}
}

// handleRequest processes a server-to-client request from the origin.
func (uc *upstreamConn) handleRequest(req *wire.Request) {
	switch {
	case req.Method == "REDIRECT": // the origin is draining; most players do not support REDIRECT
		uc.log.Debug("origin sent REDIRECT")
		if uc.canHandOver() {
			uc.requestHandover(errRedirect)
		}
	case uc.viewer.forwardOriginRequest(uc, req):
		return
	}
	res := &wire.Response{Code: 200, Phrase: "OK"}
	uc.reply(res, req.Header.Get("CSeq"))
}

// reply sends the response to a server-to-client request to the origin.
func (uc *upstreamConn) reply(res *wire.Response, cseq string) {
	f := requestRewrite{cseq: cseq, via: uc.relay.id, urls: uc.urls}
	if s := uc.sessionByViewerID(res.Header.Get("Session")); s != nil {
		f.session = s.binding.Load().id
	}
	out := &wire.Response{Code: res.Code, Phrase: res.Phrase, Header: requestHeader(res.Header, f), Body: res.Body}
	uc.write(out.Append(nil))
}

// sessionByViewerID returns the session on this connection that a viewer's Session header names, or nil.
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

// rewriteOriginRequest returns the headers of a server-to-client request, rewritten for the viewer.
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

// locked calls f with uc.mu held, and releases the lock even if f panics.
func (uc *upstreamConn) locked(f func()) {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	f()
}

// run reads from the origin until the connection ends, and then migrates the remaining sessions. Both happen on one
// goroutine because it owns the sessions' media state.
func (uc *upstreamConn) run(ctx, connCtx context.Context) {
	defer close(uc.done)
	defer uc.cancelMigration()
	defer uc.fail(errClosed) // has an effect only after a panic
	m, err := uc.readLoop(ctx, connCtx)
	if m != nil {
		uc.teardownForHandover(m)
	}
	uc.fail(err)
	// A timer or a writer may have called fail first, and may still be completing the pending requests. Those hold
	// slots and ports, and a TEARDOWN among them ends a session that must not migrate.
	proxy.Wait(uc.viewer.crashed, uc.failed)
	uc.releaseHeld()
	uc.releaseBuffer()
	uc.migrate(ctx, connCtx, m)
}

// readLoop reads until the connection fails, or until a handover is ready, in which case it returns the prepared
// migration.
func (uc *upstreamConn) readLoop(ctx, connCtx context.Context) (*sessionMigration, error) {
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

// readNext processes the next RTSP message or the next batch of interleaved frames.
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
	if isInterrupt(err) { // the partially read message is lost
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
	case *wire.Frame: // a frame that follows a blank line
		uc.forwardFrame(m.Channel, m.Payload)
	}
	return nil
}

// A readBuffer is a pooled buffer for reading from an origin. A connection holds one only while it has unprocessed
// data, so the buffer is still in the CPU cache for the next connection.
type readBuffer struct {
	*bufio.Reader
	msgs *wire.Reader
}

func newReadBuffer() any {
	br := bufio.NewReaderSize(nil, readBufferSize)
	return &readBuffer{br, wire.NewLenientReader(br)}
}

// acquireBuffer waits until there is data to read, and then takes a buffer from the pool.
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

// releaseBuffer returns the read buffer to the pool.
func (uc *upstreamConn) releaseBuffer() {
	if uc.in != nil {
		uc.in.Reset(nil)
		uc.relay.readBuffers.Put(uc.in)
		uc.in = nil
	}
}

// handleResponse matches a response to its request by CSeq, or by order if the origin omits CSeq, and completes the
// request. It retries a 401 once with the edge's credentials.
func (uc *upstreamConn) handleResponse(res *wire.Response) {
	if res.Code < 200 { // ignore 100 Continue
		return
	}
	tx := uc.dequeue(res.Header.Get("CSeq"))
	switch {
	case tx == nil:
		uc.log.Debug("response matches no request", zap.Int("code", res.Code))
	case res.Code == 401 && uc.logsIn(tx) && !tx.authRetried && uc.creds.HandleChallenge(res.Header):
		tx.authRetried = true
		if err := uc.send(tx); err != nil {
			uc.complete(tx, transactionResult{err: err})
		}
	case res.Code == 401 && uc.logsIn(tx): // the origin rejected the edge's credentials
		err := &proxy.Refusal{Reason: proxy.OriginRefused}
		if !uc.hasSessions() { // close the connection, so that the next attempt passes the upstream's login backoff
			uc.link.Fail(err)
			uc.fail(errClosed)
		}
		uc.complete(tx, transactionResult{err: err})
	case uc.holdResponse(tx, res):
	default:
		if uc.hasCredentials && res.Code == 200 && (tx.req.Method == "DESCRIBE" || tx.req.Method == "SETUP") {
			uc.link.Fail(nil) // reports a successful login
		}
		uc.complete(tx, transactionResult{res: res})
	}
}

// dequeue removes and returns the pending request with the given CSeq, or the oldest one if cseq is empty. It returns
// nil if there is none.
func (uc *upstreamConn) dequeue(cseq string) *originTransaction {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	uc.responses++
	i := slices.IndexFunc(uc.pending, func(tx *originTransaction) bool { return cseq == "" || tx.cseq == cseq })
	if i < 0 {
		return nil
	}
	tx := uc.pending[i]
	uc.pending = slices.Delete(uc.pending, i, i+1)
	switch uc.responseTimer.Stop(); {
	case len(uc.pending) > 0:
		uc.responseTimer.Reset(uc.relay.opts.Timeout)
	case uc.drained != nil:
		close(uc.drained)
		uc.drained = nil
	}
	return tx
}

// complete delivers the result of tx to the waiting goroutine or to the viewer.
func (uc *upstreamConn) complete(tx *originTransaction, o transactionResult) {
	if tx.onResponse != nil && o.err == nil {
		tx.onResponse(o.res)
	}
	switch {
	case tx.done != nil:
		tx.done <- o
		return
	case tx.conn == nil:
		return
	case o.err == nil:
		o.err = uc.finishTransaction(tx, o.res)
	}
	if o.err != nil {
		tx.conn.refuse(tx, proxy.Refused(o.err))
	}
}

// hasResponded reports whether the origin has sent any response on this connection.
func (uc *upstreamConn) hasResponded() bool {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	return uc.responses > 0
}

func (uc *upstreamConn) hasSessions() bool { return len(uc.listSessions()) > 0 }

func (uc *upstreamConn) listSessions() []*session {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	return slices.Collect(maps.Values(uc.sessions))
}

// removeSession removes an ended session and its routes. Removing the last session cancels a migration in progress.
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
