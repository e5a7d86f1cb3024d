package passthrough

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/sys/moment"
)

const (
	// maxPendingRequests limits the pipelined requests of one connection. At the limit, the connection is not read.
	maxPendingRequests = 16
	// maxOriginRequests limits the server-to-client requests that await a response from the viewer.
	maxOriginRequests = 16
)

// errStreamChanged closes a connection on which the viewer requests a different stream. The mode is chosen once per
// connection, and players reconnect.
var errStreamChanged = errors.New("request for a different stream on the same connection")

// A viewerConn is a viewer's RTSP connection. The goroutine that runs serve reads from it. That goroutine and those of
// the upstream connections write to it.
type viewerConn struct {
	relay         *Relay
	rc            *proxy.RTSPConn
	log           *zap.Logger
	in            *rtsp.Reader
	upstream      atomic.Pointer[upstreamConn] // nil before the first request; set by serve and by migrations
	slots         chan struct{}                // semaphore with one token per pending request
	wg            sync.WaitGroup
	closed        atomic.Bool // the socket is closed; UDP sessions may continue
	lastActive    moment.Time // time of the last request, or of the disconnect
	frameBuf      []byte      // scratch buffer of the serve goroutine
	requests      int         // counted by the serve goroutine
	writeDeadline moment.Time
	lastSlowWrite moment.Time  // see minBlockTime
	blockTime     atomic.Int64 // of all such writes, in nanoseconds
	writing       atomic.Int32 // number of writes in progress
	lastBlocked   moment.Time  // end of the last write that blocked

	fullOrigins atomic.Pointer[[]string] // those that have refused the pending PLAY; see isFullAtPlay

	lacksBackChannel atomic.Bool // by the latest SDP

	cancel context.CancelFunc // cancels the context of serve

	// crashed is canceled after a panic on any goroutine of the connection. Code that holds a resource registers its
	// release with context.AfterFunc on crashed, so that a panic does not leak it.
	crashed     context.Context
	markCrashed context.CancelFunc

	aborted     chan struct{} // closed by abort
	abortOnce   sync.Once
	abortReason string // valid once aborted is closed

	mu             sync.Mutex
	queue          []*originTransaction // requests without a written response, in order of arrival
	flushing       bool                 // a goroutine is writing responses
	flushed        *sync.Cond           // signaled when flushing ends; uses mu
	cseq           int                  // last CSeq of a request sent to the viewer
	originRequests map[string]serverToClientRequest
	channels       [256]bool // interleaved channels in use on this connection
}

// A serverToClientRequest is an RTSP request from an origin that was forwarded to the viewer and awaits its response.
type serverToClientRequest struct {
	upstream *upstreamConn
	cseq     string // CSeq used by the origin
}

func newViewerConn(r *Relay, rc *proxy.RTSPConn, cancel context.CancelFunc) *viewerConn {
	c := &viewerConn{relay: r, rc: rc, cancel: cancel,
		log: r.log.With(zap.String("path", rc.Viewer.Path), zap.Stringer("viewer", rc.Viewer.Addr)),
		in:  rtsp.NewReader(rc), slots: make(chan struct{}, maxPendingRequests),
		aborted: make(chan struct{}), originRequests: map[string]serverToClientRequest{}}
	c.flushed = sync.NewCond(&c.mu)
	c.crashed, c.markCrashed = context.WithCancel(context.Background())
	return c
}

// serve handles the connection and returns when it and all of its sessions have ended. ctx must be the context that
// c.cancel cancels.
func (c *viewerConn) serve(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { c.abort("canceled by a drain or a time limit") })()
	c.guard(func() {
		if err := c.readLoop(ctx); err != io.EOF {
			c.log.Debug("viewer connection closed", zap.Error(err))
			return
		}
		c.awaitResponses()
	})
	c.lastActive.Store(time.Now())
	c.closed.Store(true)
	c.rc.Close()
	c.guard(c.closeUpstreams)
	c.abort("the viewer disconnected")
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
	for _, tx := range queue {
		if tx.upstream != nil && tx.upstream.viewer == c { // otherwise another connection's goroutine still owns it
			c.guard(tx.dropSetup)
		}
	}
}

// closeReason returns the reason why the connection and its sessions are ending.
func (c *viewerConn) closeReason() string {
	if proxy.IsClosed(c.aborted) {
		return c.abortReason
	}
	return "the viewer disconnected"
}

// abort closes the connection and ends all of its sessions. Only the first reason is kept.
func (c *viewerConn) abort(reason string) {
	c.abortOnce.Do(func() {
		c.abortReason = reason
		close(c.aborted)
		c.cancel() // serve may be waiting for an origin
		c.rc.Close()
	})
}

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

// handleRequest processes one request from the viewer. An error ends its use of the connection.
func (c *viewerConn) handleRequest(ctx context.Context, req *wire.Request) error {
	select {
	case c.slots <- struct{}{}:
	case <-c.aborted:
		return io.EOF
	}
	c.lastActive.Store(time.Now()) // some players send keep-alives without a Session header
	c.rc.Viewer.Taken.StripRequest(req)
	c.requests++
	tx := &originTransaction{conn: c, req: req, number: c.requests}
	c.mu.Lock()
	c.queue = append(c.queue, tx)
	c.mu.Unlock()
	err := c.forward(ctx, tx)
	if err == nil || errors.Is(err, errStreamChanged) || errors.Is(err, errReplayed) {
		return err
	}
	refusal := proxy.Refused(err)
	c.refuse(tx, refusal)
	if refusal.Reason == proxy.BadRequest {
		c.reportAbuse()
		return err
	}
	return nil
}

// reportAbuse reports a malformed request to admission control. Credentials are not rechecked here: they were verified
// before the mode was chosen, and a connection serves only one stream.
func (c *viewerConn) reportAbuse() {
	c.relay.Env.Gate.Offend(c.rc.Viewer.Addr.Addr(), proxy.BadRequest)
}

// refuse responds to a request with an error generated by the edge.
func (c *viewerConn) refuse(tx *originTransaction, r *proxy.Refusal) {
	tx.dropSetup()
	c.relay.metrics.refused.WithLabelValues(string(r.Reason)).Inc()
	c.log.Debug("refused", zap.String("method", tx.req.Method), zap.Error(r))
	c.relay.recorder.Refuse(c.rc.Viewer, tx.req.Method, r)
	res := r.Response(tx.req)
	if r.Reason == proxy.UnknownFeature {
		res.Header.Add("Unsupported", strings.Join(unsupportedOptions(tx.req.Header), ", "))
	}
	c.respond(tx, res)
}

// forward routes a request to the right upstream connection, or responds to it locally.
func (c *viewerConn) forward(ctx context.Context, tx *originTransaction) error {
	if err := c.validate(tx.req); err != nil {
		return err
	}
	if h := tx.req.Header.Get("Session"); h != "" {
		id, _, _ := parseSession(h)
		if tx.session = c.relay.lookupSession(id, c); tx.session == nil {
			return &proxy.Refusal{Reason: proxy.NoSession}
		}
		tx.session.keepalive.touchFrom(c)
		tx.upstream = tx.session.upstream()
		if tx.req.Method == "SETUP" { // reject tracks of other streams, which admission control has not authorized
			if path, _, err := proxy.RequestTarget(tx.req); err != nil || !tx.upstream.urls.owns(path) {
				return &proxy.Refusal{Reason: proxy.NotFound, Err: err}
			}
		}
		return tx.upstream.forward(ctx, tx)
	}
	if tx.req.URL == "*" {
		return c.respondLocally(tx)
	}
	path, _, err := proxy.RequestTarget(tx.req)
	if err != nil {
		return &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
	}
	uc := c.upstream.Load()
	if uc != nil && !uc.urls.owns(path) || uc == nil && path != c.rc.Viewer.Path {
		return errStreamChanged
	}
	if tx.upstream = uc; uc != nil && uc.hasSessions() {
		return tx.upstream.forward(ctx, tx)
	}
	if describesBackChannel(tx.req) {
		c.lacksBackChannel.Store(false)
	}
	err = c.forwardSessionless(ctx, tx)
	if err != nil && describesBackChannel(tx.req) { // a shared pull may serve the viewer even if the origin is full
		c.log.Debug("no back channel", zap.Error(err))
		return c.describeWithoutBackChannel(ctx, tx)
	}
	return err
}

// validate rejects requests that must never reach an origin.
func (c *viewerConn) validate(req *wire.Request) error {
	switch {
	case req.Header.Get("CSeq") == "", req.Header.Count("Session") > 1: // the origin might use the other Session header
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

// respondLocally handles a request for "*", which addresses the edge rather than a stream.
func (c *viewerConn) respondLocally(tx *originTransaction) error {
	if tx.req.Method != "OPTIONS" {
		return &proxy.Refusal{Reason: proxy.BadRequest}
	}
	res := &wire.Response{Code: 200, Phrase: "OK"}
	res.Header.Add("CSeq", tx.req.Header.Get("CSeq"))
	res.Header.Add("Public", proxy.RTSPMethods)
	c.respond(tx, res)
	return nil
}

// respond queues the response to a request and writes all responses that are ready. Responses are written in request
// order (RFC 2326 §9.1), whichever origin or goroutine produced them.
func (c *viewerConn) respond(tx *originTransaction, res *wire.Response) {
	encoded := res.Append(nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	tx.response = encoded
	for c.flushing { // wait for the current writer, so that the caller's media cannot overtake the response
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

// writeResponse writes the response b, and makes room for one more pipelined request. The caller holds c.mu, which is
// released during the write.
func (c *viewerConn) writeResponse(b []byte) {
	c.mu.Unlock()
	defer c.mu.Lock()
	<-c.slots
	c.write(b)
}

// write sends b to the viewer. Concurrent calls do not interleave. A viewer that accepts no data for
// Options.WriteTimeout is disconnected.
func (c *viewerConn) write(b []byte) {
	if len(b) == 0 || c.closed.Load() {
		return
	}
	began := time.Now()
	c.extendDeadline(began)
	c.writing.Add(1)
	_, err := c.rc.Write(b)
	took := time.Since(began)
	if took > minBlockTime {
		c.lastSlowWrite.Store(time.Now())
		c.blockTime.Add(int64(took))
	}
	if took > c.relay.opts.Timeout/10 {
		c.lastBlocked.Store(time.Now())
	}
	c.writing.Add(-1)
	if err != nil && !c.closed.Load() {
		c.abort("write: " + err.Error())
	}
}

// isBackpressured reports whether a write to the viewer is in progress or has recently blocked.
func (c *viewerConn) isBackpressured() bool {
	return c.writing.Load() > 0 || time.Since(c.lastBlocked.Load()) < c.relay.opts.Timeout
}

// extendDeadline makes sure that at least 3/4 of Options.WriteTimeout remains until the write deadline. Setting a
// deadline for every write would cost as much as forwarding a frame.
func (c *viewerConn) extendDeadline(now time.Time) {
	lag := c.relay.opts.WriteTimeout
	if c.writeDeadline.Load().Sub(now) > lag*3/4 {
		return
	}
	until := now.Add(lag)
	c.writeDeadline.Store(until)
	c.rc.SetWriteDeadline(until) //nolint:errcheck // the write reports the error
}

// forwardOriginRequest sends a server-to-client request on to the viewer. It returns false if the viewer has
// disconnected or has too many such requests outstanding.
func (c *viewerConn) forwardOriginRequest(uc *upstreamConn, req *wire.Request) bool {
	c.mu.Lock()
	if len(c.originRequests) >= maxOriginRequests || c.closed.Load() {
		c.mu.Unlock()
		return false
	}
	c.cseq++
	number := strconv.Itoa(c.cseq)
	c.originRequests[number] = serverToClientRequest{uc, req.Header.Get("CSeq")}
	c.mu.Unlock()
	out := &wire.Request{Method: req.Method, URL: uc.urls.toViewer(req.URL), Body: req.Body}
	out.Header = uc.rewriteOriginRequest(req.Header, number)
	c.write(out.Append(nil))
	return true
}

// handleResponse forwards the viewer's response to the origin that sent the request.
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

// handleFrame forwards an interleaved frame from the viewer to the origin: RTCP receiver reports or back-channel media.
func (c *viewerConn) handleFrame(f *wire.Frame) {
	uc := c.upstream.Load()
	if uc == nil {
		return
	}
	rt := uc.routes.Load()
	if to := rt.up[f.Channel]; to >= 0 && rt.down[to].track.session.playing.Load() {
		isReport := rt.down[to].kind == 1 && isRTCP(f.Payload)
		if !isReport && !uc.canSendMedia() { // some cameras set up a back channel without Require
			return
		}
		c.frameBuf = append(c.frameBuf[:0], '$', byte(to), byte(len(f.Payload)>>8), byte(len(f.Payload)))
		c.frameBuf = append(c.frameBuf, f.Payload...)
		rt.down[to].splicer.rewriteFeedback(rt.down[to].kind, c.frameBuf[4:])
		uc.write(c.frameBuf)
	}
}

// claimChannels reserves a pair of interleaved channels on the viewer's connection, preferably want. It returns false
// if none is free.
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

// claimPair marks two channels as used: want if both are free, and otherwise the lowest free even-odd pair.
func claimPair(used *[256]bool, want [2]int) ([2]int, bool) {
	ok := func(p [2]int) bool {
		return p[0] >= 0 && p[0] < 256 && p[1] >= 0 && p[1] < 256 && !used[p[0]] && !used[p[1]]
	}
	for n := 0; !ok(want); n += 2 {
		if n > 254 {
			return rtsp.NoPair, false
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
