package passthrough

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/monitor/outcome"
)

// Limits on the retries and redirects of one request outside a session.
const (
	maxRetries   = 3
	maxRedirects = 3
)

// An originTransaction is one RTSP request to an origin, together with the state needed to deliver its response.
type originTransaction struct {
	conn            *viewerConn            // receives the response; nil for the relay's own requests
	req             *wire.Request          // as sent by the viewer
	number          int                    // its position among the viewer's requests
	session         *session               // named by the Session header; nil if none
	upstream        *upstreamConn          // connection on which it is sent
	setup           *pendingSetup          // resources reserved for a SETUP
	transport       string                 // Transport header for the origin
	cseq            string                 // CSeq on the upstream connection, to match the response
	sent            time.Time              // when it was written to the upstream connection
	authRetried     bool                   // already resent with credentials
	paused          bool                   // this PAUSE cleared session.playing; undone if the origin refuses
	originSessionID string                 // overrides the session's upstream ID, during a migration
	onResponse      func(*wire.Response)   // optional; called on the upstream goroutine
	done            chan transactionResult // receives the result of a synchronous request; otherwise nil
	response        []byte                 // encoded response for the viewer; guarded by conn.mu
}

// A transactionResult is the response to an originTransaction, or its error.
type transactionResult struct {
	res *wire.Response
	err error
}

// forwardSessionless forwards a request on a connection that has no session yet, and waits for the response. If the
// origin fails before responding, it tries the next one, and if it responds without serving the stream, it searches the
// others. It follows redirects itself, because many players cannot and origin addresses must stay hidden.
func (c *viewerConn) forwardSessionless(ctx context.Context, tx *originTransaction) error {
	want := proxy.DialRequest{Path: c.rc.Viewer.Path}
	var target *url.URL        // set by a redirect
	var silent []*upstreamConn // connections that closed without any response
	for tries, redirects := 0, 0; ; {
		if err := c.ensureUpstream(ctx, tx, want, target); err != nil {
			return err
		}
		uc := tx.upstream
		res, err := uc.cachedDescribe(tx.req), error(nil)
		if res == nil {
			res, err = uc.roundTrip(ctx, tx)
		}
		if err == nil || proxy.Refused(err).Reason == proxy.OriginRefused {
			res, err = c.searchOrigins(ctx, tx, res, err)
			uc = tx.upstream
		}
		switch {
		case err == nil && !isRedirect(res):
			for _, s := range silent { // another origin responded, so the request did not cause these failures
				s.link.Fail(s.cause())
			}
			if err := c.checkBackChannel(tx, res); err != nil {
				return err
			}
			return uc.finishTransaction(tx, res)
		case err == nil:
			if redirects++; redirects > maxRedirects {
				return &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.New("too many redirects")}
			}
			if target, err = redirectTarget(res); err != nil {
				return err
			}
			want.Origin, want.Avoid = target.Host, nil
		case ctx.Err() != nil || !uc.isRetryable() || tries == maxRetries ||
			proxy.Refused(err).Reason == proxy.OriginRefused:
			return err
		default:
			tries++
			c.log.Debug("trying the next origin", zap.String("origin", uc.link.Origin), zap.Error(err))
			if !uc.hasResponded() {
				silent = append(silent, uc)
				want.Avoid = append(want.Avoid, uc.link.Origin)
			}
		}
		uc.close()
		tx.dropSetup()
	}
}

// redirectTarget returns the absolute URL in the Location header of a redirect.
func redirectTarget(res *wire.Response) (*url.URL, error) {
	u, err := url.Parse(res.Header.Get("Location"))
	if err != nil || u.Host == "" {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.New("redirect without a valid Location")}
	}
	return u, nil
}

func isRedirect(res *wire.Response) bool {
	return res.Code >= 300 && res.Code < 400 && res.Code != 304 && res.Header.Get("Location") != ""
}

// ensureUpstream assigns tx an open upstream connection, dialing one if necessary. The previous one may be gone, since
// origins close idle and unauthenticated connections.
func (c *viewerConn) ensureUpstream(
	ctx context.Context, tx *originTransaction, want proxy.DialRequest, target *url.URL,
) error {
	if uc := c.reusableUpstream(); uc != nil {
		tx.upstream = uc
		return nil
	}
	if err := c.relay.uplink.Admit(ctx, c.rc.Viewer.Path); err != nil {
		return err
	}
	uc, err := c.dial(ctx, tx.req.URL, want, target)
	switch {
	case err != nil && len(want.Avoid) > 0 && proxy.Refused(err).Err == nil: // no origin was left to dial
		return c.upstream.Load().cause() // report the failure of the last origin instead
	case err != nil && target != nil: // redirects are followed only to known origins
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("redirected to %s: %w", target.Host, err)}
	case err != nil:
		return err
	}
	c.upstream.Store(uc)
	tx.upstream = uc
	return nil
}

// reusableUpstream returns the open upstream connection, or nil if a new one may replace it. It first ends the
// migration of a closed one, because nothing would close a successor that appeared after the replacement.
func (c *viewerConn) reusableUpstream() *upstreamConn {
	uc := c.upstream.Load()
	if uc == nil || !uc.isClosed() {
		return uc
	}
	uc.close()
	if c.upstream.Load() == uc {
		return nil
	}
	return c.reusableUpstream()
}

// cachedDescribe returns the origin's response to a DESCRIBE that an earlier mode in the handler chain, such as the
// splitter, sent on this connection. It returns nil if req is not an equivalent DESCRIBE. The saved response is
// discarded after the first call.
func (uc *upstreamConn) cachedDescribe(req *wire.Request) *wire.Response {
	found := uc.described
	uc.described = nil
	if found == nil || req.Method != "DESCRIBE" || req.Header.Count("Authorization")+req.Header.Count("Require") > 0 {
		return nil
	}
	if _, query, err := proxy.RequestTarget(req); err != nil || query != found.Query {
		return nil
	}
	return found.Answer
}

// roundTrip sends a request and waits for its response.
func (uc *upstreamConn) roundTrip(ctx context.Context, tx *originTransaction) (*wire.Response, error) {
	tx.done, tx.authRetried = make(chan transactionResult, 1), false
	began := time.Now()
	if err := uc.forward(ctx, tx); err != nil {
		return nil, err
	}
	res, err := tx.wait(ctx)
	outcome.CountAnswer(ctx, uc.link, answerOf(tx.req, res, err), began)
	return res, err
}

// wait blocks until the result arrives on tx.done or ctx ends.
func (tx *originTransaction) wait(ctx context.Context) (*wire.Response, error) {
	select {
	case o := <-tx.done:
		return o.res, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// forward sends a viewer's request to the origin. Unless tx.done is set, the upstream goroutine delivers the response
// through finishTransaction. During a migration the request is parked until the new origin is ready.
func (uc *upstreamConn) forward(ctx context.Context, tx *originTransaction) error {
	for {
		next, parked := uc.park(tx)
		switch {
		case parked:
			return nil
		case next != nil:
			tx.upstream = next
			return next.forward(ctx, tx)
		case tx.req.Method == "SETUP":
			if err := uc.prepareSetup(ctx, tx); err != nil {
				return err
			}
		}
		err := uc.send(tx)
		if err == nil || !uc.isMigrating() || tx.done != nil {
			return err
		}
		tx.dropSetup() // the connection failed in the meantime, and a migration has begun
		tx.transport = ""
	}
}

// finishTransaction applies an origin's response to the session state, rewrites it and sends it to the viewer.
func (uc *upstreamConn) finishTransaction(tx *originTransaction, res *wire.Response) error {
	out := responseRewrite{session: uc.sessionHeader(tx.session)}
	switch { // update the state first, because the viewer may send its next request immediately
	case isRedirect(res): // a redirect cannot be followed within a session
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("redirected to %s", res.Header.Get("Location"))}
	case res.Code == 454 && tx.session != nil:
		tx.dropSetup()
		tx.session.end("session not found on the origin")
	case tx.req.Method == "SETUP":
		var err error
		if out.transport, err = uc.finishSetup(tx, res); err != nil {
			return err
		}
		out.session = uc.sessionHeader(tx.session)
	case tx.req.Method == "TEARDOWN" && tx.session != nil && res.Code == 200:
		tx.session.end("TEARDOWN")
	case res.Code != 200 && tx.paused:
		tx.session.playing.Store(true) // the origin refused the PAUSE
	case res.Code != 200:
	case tx.req.Method == "DESCRIBE":
		uc.handleDescribe(res)
		if err := uc.checkVODOnly(); err != nil {
			return err
		}
		saved := saveRequest(tx.req)
		uc.mu.Lock()
		uc.describeRequest, uc.originalTracks = saved, nil
		uc.mu.Unlock()
		uc.urls.setAliases(nil)
	case tx.session != nil:
		uc.viewer.fullOrigins.Store(nil)
		tx.session.onResponse(uc, tx.req, res)
	}
	if res.Code >= 400 {
		uc.recordError(tx, res.Code)
	}
	tx.conn.respond(tx, uc.rewriteResponse(tx, res, out))
	return nil
}

// recordError records an error status that the viewer gets from the origin.
func (uc *upstreamConn) recordError(tx *originTransaction, status int) {
	rec := outcome.NewRecord(tx.conn.rc.Viewer)
	rec.Method, rec.Status, rec.Reason, rec.Trace = tx.req.Method, status, outcome.OriginStatus, new(outcome.Trace)
	rec.Trace.SetSupplier(uc.link.Origin, false)
	uc.relay.recorder.Add(&rec)
}

// rewriteResponse returns the viewer's version of an origin's response.
func (uc *upstreamConn) rewriteResponse(tx *originTransaction, res *wire.Response, f responseRewrite) *wire.Response {
	f.cseq, f.urls, f.credentials = tx.req.Header.Get("CSeq"), uc.urls, uc.logsIn(tx)
	h := headerForViewer(res.Header, f)
	// responses to PLAY are handled on the upstream goroutine, which owns splicers
	if tx.session != nil && h.Get("RTP-Info") != "" && tx.session.splicers != nil {
		editHeader(h, "RTP-Info", tx.session.rewriteRTPInfo)
	}
	return &wire.Response{Code: res.Code, Phrase: proxy.RedactPhrase(res.Phrase), Header: h, Body: uc.rewriteBody(res)}
}

// headerForViewer rewrites an origin's headers for the viewer. It drops a Session header that has no session on the
// edge: some origins send one before SETUP, and players would echo it.
func headerForViewer(h wire.Header, f responseRewrite) wire.Header {
	if f.session == "" {
		h = withoutHeaders(h, "Session")
	}
	return responseHeader(h, f)
}

// handleDescribe records the base URL and the SDP from a DESCRIBE response.
func (uc *upstreamConn) handleDescribe(res *wire.Response) {
	if base := res.Header.Get("Content-Location"); base != "" {
		uc.urls.learn(base)
	}
	if isSDP(res) {
		uc.storeSDP(res.Body)
	}
}

// rewriteBody returns the response body for the viewer. Only an SDP is rewritten.
func (uc *upstreamConn) rewriteBody(res *wire.Response) []byte {
	if isSDP(res) {
		return sdp.WithAddressFamily(viewerSDP(res.Body, uc.urls), uc.viewer.rc.Viewer.Addr.Addr())
	}
	return res.Body
}

func isSDP(res *wire.Response) bool {
	kind, _, _ := strings.Cut(res.Header.Get("Content-Type"), ";")
	return strings.EqualFold(strings.TrimSpace(kind), "application/sdp")
}

func (tx *originTransaction) dropSetup() {
	if tx.setup != nil {
		tx.setup.release()
		tx.setup = nil
	}
}
