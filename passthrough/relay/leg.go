package relay

import (
	"cmp"
	"context"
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
	in              *readBuffer  // nil while there is nothing to read
	gotMedia        bool         // media, since settle has last looked
	gotMessage      bool         // a message has come
	described       *proxy.Found // what an earlier rung has asked here, until the viewer has
	routes          atomic.Pointer[routingTable]
	done            chan struct{} // closed when read has returned
	stall           rtp.Pulse     // of media, from PLAY on
	nextStallCheck  moment.Time   // until when it is not found silent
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
func (c *viewerConn) dial(ctx context.Context, request string, want proxy.Want, target *url.URL) (*upstreamConn, error) {
	found := c.rc.Found()
	if found == nil || want.Origin != "" {
		found.Close()
		link, nc, err := c.connect(ctx, want)
		if err != nil {
			return nil, proxy.Refused(err)
		}
		found = &proxy.Found{Link: link, Conn: nc}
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
	uc := &upstreamConn{relay: c.relay, viewer: c, link: link, nc: nc, stall: rtp.Pulse{Paced: true}, urls: newURLMapper(request, c.rc.Viewer.Path, u), requestURL: request,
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
	uc.idleTimer = time.AfterFunc(rtsp.Timeout, func() { c.guard(uc.closeIfIdle) })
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
func (c *viewerConn) connect(ctx context.Context, want proxy.Want) (link *proxy.Link, nc net.Conn, err error) {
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
