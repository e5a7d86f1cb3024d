package relay

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/moment"
	"weir/proxy/rtsp"
	"weir/proxy/wire"
)

const (
	// maxUnanswered is how many requests of one connection may be on their way:
	// who asks faster is not read.
	maxPendingRequests = 16
	// maxAsked is how many requests of an origin a viewer may owe an answer to.
	maxOriginRequests = 16
)

// errMoved closes a connection whose viewer asks for another stream: a connection
// has one rung, chosen once, and players dial again.
var errStreamChanged = errors.New("another stream")

// A conn is a viewer's connection. Requests are read by serve's goroutine; what
// goes to the viewer is written by it and by the goroutines of legs.
type viewerConn struct {
	relay         *Relay
	rc            *proxy.RTSPConn
	log           *zap.Logger
	in            *rtsp.Reader
	upstream      atomic.Pointer[upstreamConn] // to the origin; nil before the first request; of serve's goroutine, and of one that moves
	slots         chan struct{}                // a token for each request not yet answered
	wg            sync.WaitGroup
	closed        atomic.Bool  // the viewer's end is closed; sessions over UDP may live on
	lastActive    moment.Time  // the viewer's last request, or that end
	frameBuf      []byte       // scratch of serve's goroutine
	writeDeadline moment.Time  // of writes
	writing       atomic.Int32 // how many are writing
	lastBlocked   moment.Time  // the last write that had to wait

	cancel context.CancelFunc // of serve's context

	// crashed ends after a panic on any goroutine of the connection. Resources that the failed goroutine may have
	// held are released by functions registered on it.
	crashed     context.Context
	markCrashed context.CancelFunc

	aborted     chan struct{} // closed by hangUp
	abortOnce   sync.Once
	abortReason string // why; read it after hung

	mu             sync.Mutex
	queue          []*exchange // not yet answered, in the order in which they came
	flushing       bool        // somebody writes answers
	flushed        *sync.Cond  // when he has; on mu
	cseq           int         // of our requests to the viewer
	originRequests map[string]originRequest
	channels       [256]bool // the viewer's interleaved channels that are in use
}

// An asking is a request of an origin that the viewer has not answered yet.
type originRequest struct {
	upstream *upstreamConn
	cseq     string // the origin's
}

func newViewerConn(r *Relay, rc *proxy.RTSPConn, cancel context.CancelFunc) *viewerConn {
	c := &viewerConn{relay: r, rc: rc, cancel: cancel, log: r.log.With(zap.String("path", rc.Viewer.Path), zap.Stringer("viewer", rc.Viewer.Addr)),
		in: rtsp.NewReader(rc), slots: make(chan struct{}, maxPendingRequests),
		aborted: make(chan struct{}), originRequests: map[string]originRequest{}}
	c.flushed = sync.NewCond(&c.mu)
	c.crashed, c.markCrashed = context.WithCancel(context.Background())
	return c
}

// serve returns when the connection and the sessions made on it have ended. ctx
// is the one that c can cancel.
func (c *viewerConn) serve(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { c.abort("its time is over") })()
	c.guard(func() {
		if err := c.readLoop(ctx); err != io.EOF {
			c.log.Debug("viewer's connection ends", zap.Error(err))
			return
		}
		c.awaitResponses()
	})
	c.lastActive.Store(time.Now())
	c.closed.Store(true)
	c.rc.Close()
	c.guard(c.closeUpstreams)
	c.abort("the viewer has gone")
	c.wg.Wait()
	if c.crashed.Err() != nil {
		c.releaseAfterPanic()
	}
}

// lastResponseTimeout is how long a connection stays open for outstanding responses after the last request.
const lastResponseTimeout = 2 * time.Second

// awaitResponses waits until all requests have been answered. A client may half-close right after its TEARDOWN and
// still expect the response.
func (c *viewerConn) awaitResponses() {
	isDone := func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.queue) == 0 && !c.flushing
	}
	for end := time.Now().Add(lastResponseTimeout); !isDone() && time.Now().Before(end); {
		select {
		case <-c.aborted:
			return
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// guard calls f. If f panics, the connection and its sessions end, and the rest of the process is unaffected.
func (c *viewerConn) guard(f func()) {
	defer proxy.Recover(c.log, proxy.ScopeRelay, func(err error) {
		c.markCrashed()
		c.abort(err.Error())
	})
	f()
}

// spawn runs f under guard on a goroutine that serve waits for.
func (c *viewerConn) spawn(f func()) { c.wg.Go(func() { c.guard(f) }) }

// releaseAfterPanic frees the admission slots and ports that a panic left allocated to sessions and unfinished SETUPs.
func (c *viewerConn) releaseAfterPanic() {
	for _, s := range c.relay.listSessions() {
		if s.conn == c {
			c.guard(func() { s.end(c.closeReason()) })
		}
	}
	c.mu.Lock()
	queue := slices.Clone(c.queue)
	c.mu.Unlock()
	for _, ex := range queue {
		if ex.upstream != nil && ex.upstream.viewer == c { // otherwise another connection's goroutine still owns it
			c.guard(ex.dropSetup)
		}
	}
}

// why is the reason for which the connection and its sessions end.
func (c *viewerConn) closeReason() string {
	select {
	case <-c.aborted:
		return c.abortReason
	default:
		return "the viewer has gone"
	}
}

// hangUp ends the connection and all its sessions; only the first reason counts.
func (c *viewerConn) abort(reason string) {
	c.abortOnce.Do(func() {
		c.abortReason = reason
		close(c.aborted)
		c.cancel() // serve may be waiting for an origin
		c.rc.Close()
	})
}

func (c *viewerConn) viewerIP() netip.Addr { return addrOf(c.rc.RemoteAddr()) }

// secure reports whether nothing may leave in the clear.
func (c *viewerConn) isSecure() bool { return c.rc.Viewer.Secure }

func (c *viewerConn) readLoop(ctx context.Context) error {
	for {
		m, err := c.in.Next()
		switch {
		case errors.Is(err, wire.ErrMalformed):
			c.reportAbuse()
			code, phrase := wire.Code(err)
			c.write((&wire.Response{Code: code, Phrase: phrase}).Append(nil))
			return err
		case err != nil:
			return err
		}
		switch m := m.(type) {
		case *wire.Request:
			err = c.handleRequest(ctx, m)
		case *wire.Response:
			c.handleResponse(m)
		case *wire.Frame:
			c.handleFrame(m)
		}
		if err != nil {
			return err
		}
	}
}

// request takes one request; an error ends the connection.
func (c *viewerConn) handleRequest(ctx context.Context, req *wire.Request) error {
	select {
	case c.slots <- struct{}{}:
	case <-c.aborted:
		return io.EOF
	}
	c.lastActive.Store(time.Now()) // some players keep a session alive without naming it
	c.rc.Viewer.Taken.StripRequest(req)
	ex := &exchange{conn: c, req: req}
	c.mu.Lock()
	c.queue = append(c.queue, ex)
	c.mu.Unlock()
	err := c.forward(ctx, ex)
	if err == nil || errors.Is(err, errStreamChanged) {
		return err
	}
	refusal := proxy.Refused(err)
	c.refuse(ex, refusal)
	if refusal.Reason == proxy.BadRequest {
		c.reportAbuse()
		return err
	}
	return nil
}

// offend tells the gate of what nobody can make sense of. It has looked at
// credentials before the first rung, and is not asked again here: a connection has
// one stream.
func (c *viewerConn) reportAbuse() {
	c.relay.Env.Gate.Offend(c.rc.Viewer.Addr.Addr(), proxy.BadRequest)
}

// refuse answers a request that no origin answers.
func (c *viewerConn) refuse(ex *exchange, r *proxy.Refusal) {
	ex.dropSetup()
	c.relay.metrics.refused.WithLabelValues(string(r.Reason)).Inc()
	c.log.Debug("refused", zap.String("method", ex.req.Method), zap.Error(r))
	res := r.Response(ex.req)
	if r.Reason == proxy.UnknownFeature {
		res.Header.Add("Unsupported", strings.Join(unsupportedOptions(ex.req.Header), ", "))
	}
	c.respond(ex, res)
}

// forward brings a request to the origin, or answers it here.
func (c *viewerConn) forward(ctx context.Context, ex *exchange) error {
	if err := c.validate(ex.req); err != nil {
		return err
	}
	if h := ex.req.Header.Get("Session"); h != "" {
		id, _, _ := parseSession(h)
		if ex.session = c.relay.lookupSession(id, c); ex.session == nil {
			return &proxy.Refusal{Reason: proxy.NoSession}
		}
		ex.session.keepalive.touchFrom(c)
		ex.upstream = ex.session.upstream()
		if ex.req.Method == "SETUP" { // another stream's track in this session would be one the gate was not asked about
			if path, _, err := proxy.RequestTarget(ex.req); err != nil || !ex.upstream.urls.owns(path) {
				return &proxy.Refusal{Reason: proxy.NotFound, Err: err}
			}
		}
		return ex.upstream.forward(ctx, ex)
	}
	if ex.req.URL == "*" {
		return c.respondLocally(ex)
	}
	path, _, err := proxy.RequestTarget(ex.req)
	if err != nil {
		return &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
	}
	uc := c.upstream.Load()
	if uc != nil && !uc.urls.owns(path) || uc == nil && path != c.rc.Viewer.Path {
		return errStreamChanged
	}
	if ex.upstream = uc; uc != nil && uc.hasSessions() {
		return ex.upstream.forward(ctx, ex)
	}
	return c.forwardSessionless(ctx, ex)
}

// vet refuses what never goes to an origin.
func (c *viewerConn) validate(req *wire.Request) error {
	switch {
	case req.Header.Get("CSeq") == "", req.Header.Count("Session") > 1: // who reads the other one?
		return &proxy.Refusal{Reason: proxy.BadRequest}
	case req.Method == "ANNOUNCE" || req.Method == "RECORD":
		return &proxy.Refusal{Reason: proxy.ReadOnly}
	case len(unsupportedOptions(req.Header)) > 0:
		return &proxy.Refusal{Reason: proxy.UnknownFeature}
	case isLoop(req.Header, c.relay.id):
		return &proxy.Refusal{Reason: proxy.Loop}
	}
	return nil
}

// local answers what names no stream: it is the edge that is asked.
func (c *viewerConn) respondLocally(ex *exchange) error {
	if ex.req.Method != "OPTIONS" {
		return &proxy.Refusal{Reason: proxy.BadRequest}
	}
	res := &wire.Response{Code: 200, Phrase: "OK"}
	res.Header.Add("CSeq", ex.req.Header.Get("CSeq"))
	res.Header.Add("Public", proxy.RTSPMethods)
	c.respond(ex, res)
	return nil
}

// answer gives a request its answer. Answers leave in the order of the requests
// (RFC 2326 §9.1), whichever origin or whoever here they come from.
func (c *viewerConn) respond(ex *exchange, res *wire.Response) {
	encoded := res.Append(nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	ex.response = encoded
	for c.flushing { // by another, who takes this one along: media may not overtake it
		c.flushed.Wait()
	}
	c.flushing = true
	defer func() {
		c.flushing = false
		c.flushed.Broadcast()
	}()
	for len(c.queue) > 0 && c.queue[0].response != nil {
		next := c.queue[0].response
		c.queue = c.queue[1:]
		c.writeResponse(next)
	}
}

// writeResponse frees a request slot and writes b. The caller holds c.mu, which is released during the write.
func (c *viewerConn) writeResponse(b []byte) {
	c.mu.Unlock()
	defer c.mu.Lock()
	<-c.slots
	c.write(b)
}

// write writes to the viewer; whole calls come one after another. A viewer who
// takes nothing for the lag is let go.
func (c *viewerConn) write(b []byte) {
	if len(b) == 0 || c.closed.Load() {
		return
	}
	began := time.Now()
	c.extendDeadline(began)
	c.writing.Add(1)
	_, err := c.rc.Write(b)
	if time.Since(began) > c.relay.opts.Timeout/10 {
		c.lastBlocked.Store(time.Now())
	}
	c.writing.Add(-1)
	if err != nil && !c.closed.Load() {
		c.abort("write: " + err.Error())
	}
}

// holds reports whether the viewer keeps those waiting who have something for him,
// or has lately.
func (c *viewerConn) isBackpressured() bool {
	return c.writing.Load() > 0 || time.Since(c.lastBlocked.Load()) < c.relay.opts.Timeout
}

// extend gives the next write most of the lag at least: to set a deadline for each
// would cost as much as to hand a picture on.
func (c *viewerConn) extendDeadline(now time.Time) {
	lag := c.relay.opts.Lag
	if c.writeDeadline.Load().Sub(now) > lag*3/4 {
		return
	}
	until := now.Add(lag)
	c.writeDeadline.Store(until)
	c.rc.SetWriteDeadline(until) //nolint:errcheck // the write says it
}

// ask passes a request of an origin on to the viewer, and reports whether it
// could: he may have gone, or owe too many answers.
func (c *viewerConn) forwardOriginRequest(uc *upstreamConn, req *wire.Request) bool {
	c.mu.Lock()
	if len(c.originRequests) >= maxOriginRequests || c.closed.Load() {
		c.mu.Unlock()
		return false
	}
	c.cseq++
	number := strconv.Itoa(c.cseq)
	c.originRequests[number] = originRequest{uc, req.Header.Get("CSeq")}
	c.mu.Unlock()
	out := &wire.Request{Method: req.Method, URL: uc.urls.toViewer(req.URL), Body: req.Body}
	out.Header = uc.rewriteOriginRequest(req.Header, number)
	c.write(out.Append(nil))
	return true
}

// reply passes the viewer's answer on to the origin that asked.
func (c *viewerConn) handleResponse(res *wire.Response) {
	number := res.Header.Get("CSeq")
	c.mu.Lock()
	a, ok := c.originRequests[number]
	delete(c.originRequests, number)
	c.mu.Unlock()
	if ok {
		a.upstream.reply(res, a.cseq)
	}
}

// frame passes interleaved data on: receiver reports, or a back channel.
func (c *viewerConn) handleFrame(f *wire.Frame) {
	uc := c.upstream.Load()
	if uc == nil {
		return
	}
	rt := uc.routes.Load()
	if to := rt.up[f.Channel]; to >= 0 && rt.down[to].track.session.playing.Load() {
		c.frameBuf = append(c.frameBuf[:0], '$', byte(to), byte(len(f.Payload)>>8), byte(len(f.Payload)))
		c.frameBuf = append(c.frameBuf, f.Payload...)
		rt.down[to].rewriteFeedback(c.frameBuf[4:])
		uc.write(c.frameBuf)
	}
}

// claim takes a pair of the viewer's channels: the ones he wants, or the next
// that are free. It reports false if there are none.
func (c *viewerConn) claimChannels(want [2]int) ([2]int, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return claimPair(&c.channels, want)
}

func (c *viewerConn) releaseChannels(pair [2]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	releasePair(&c.channels, pair)
}

// claimPair marks two channels as used: those wanted if they are free, else the
// next even one and the one behind it.
func claimPair(used *[256]bool, want [2]int) ([2]int, bool) {
	ok := func(p [2]int) bool {
		return p[0] >= 0 && p[0] < 256 && p[1] >= 0 && p[1] < 256 && !used[p[0]] && !used[p[1]]
	}
	for n := 0; !ok(want); n += 2 {
		if n > 254 {
			return noChannels, false
		}
		want = [2]int{n, n + 1}
	}
	used[want[0]], used[want[1]] = true, true
	return want, true
}

func releasePair(used *[256]bool, pair [2]int) {
	for _, n := range pair {
		if n >= 0 {
			used[n] = false
		}
	}
}
