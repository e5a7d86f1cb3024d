package relay

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/proxy/wire"
)

// Bounds of what is tried for one request before there is a session.
const (
	maxRetries   = 3
	maxRedirects = 3
)

// An exchange is a request on its way to an origin and back.
type exchange struct {
	conn            *viewerConn          // who is to be answered; nil: nobody, it is our own
	req             *wire.Request        // as the viewer sent it
	session         *session             // that it names; nil for none
	upstream        *upstreamConn        // that it goes by
	setup           *pendingSetup        // of a SETUP
	transport       string               // its Transport
	cseq            string               // ours, by which the origin's answer is known
	authRetried     bool                 // sent once more, with credentials
	paused          bool                 // by a PAUSE that the origin may yet refuse
	originSessionID string               // the session's id at the origin, where session is not there yet
	onResponse      func(*wire.Response) // is told of the answer by the leg's goroutine; nil: nobody
	done            chan exchangeResult  // who waits for the answer; nil: nobody does
	response        []byte               // for the viewer, once there is one; conn.mu
}

// An outcome is what became of an exchange.
type exchangeResult struct {
	res *wire.Response
	err error
}

// open brings a request to an origin before there is a session, and its answer
// back. An origin that fails before it has said anything makes room for the
// next, and a redirect is followed here: many viewers cannot, and none is to
// know where origins are.
func (c *viewerConn) forwardSessionless(ctx context.Context, ex *exchange) error {
	want := proxy.DialRequest{Path: c.rc.Viewer.Path}
	var target *url.URL        // that a redirect names
	var silent []*upstreamConn // that ended before they said anything
	for tries, redirects := 0, 0; ; {
		if err := c.ensureUpstream(ctx, ex, want, target); err != nil {
			return err
		}
		uc := ex.upstream
		res, err := uc.cachedDescribe(ex.req), error(nil)
		if res == nil {
			res, err = uc.roundTrip(ctx, ex)
		}
		switch {
		case err == nil && !isRedirect(res):
			for _, s := range silent { // where another answers, it was not the request
				s.link.Fail(s.cause())
			}
			return uc.finishExchange(ex, res)
		case err == nil:
			if redirects++; redirects > maxRedirects {
				return &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.New("too many redirects")}
			}
			if target, err = redirectTarget(res); err != nil {
				return err
			}
			want.Origin, want.Avoid = target.Host, nil
		case ctx.Err() != nil || !uc.isRetryable() || tries == maxRetries || proxy.Refused(err).Reason == proxy.OriginRefused:
			return err
		default:
			tries++
			c.log.Debug("next origin", zap.String("origin", uc.link.Origin), zap.Error(err))
			if !uc.hasResponded() {
				silent = append(silent, uc)
				want.Avoid = append(want.Avoid, uc.link.Origin)
			}
		}
		uc.close()
		ex.dropSetup()
	}
}

// location is where a redirect points.
func redirectTarget(res *wire.Response) (*url.URL, error) {
	u, err := url.Parse(res.Header.Get("Location"))
	if err != nil || u.Host == "" {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.New("redirected to nowhere")}
	}
	return u, nil
}

func isRedirect(res *wire.Response) bool {
	return res.Code >= 300 && res.Code < 400 && res.Code != 304 && res.Header.Get("Location") != ""
}

// reach makes sure that there is a leg. That it was there does not say that it
// still is: origins close what has been idle, or was not let in.
func (c *viewerConn) ensureUpstream(ctx context.Context, ex *exchange, want proxy.DialRequest, target *url.URL) error {
	if uc := c.upstream.Load(); uc != nil && !uc.isClosed() {
		ex.upstream = uc
		return nil
	}
	uc, err := c.dial(ctx, ex.req.URL, want, target)
	switch {
	case err != nil && len(want.Avoid) > 0 && proxy.Refused(err).Err == nil: // nobody was left to be dialled
		return c.upstream.Load().cause() // the last one that was there says why
	case err != nil && target != nil: // and to nobody who is not known
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("redirected to %s: %w", target.Host, err)}
	case err != nil:
		return err
	}
	c.upstream.Store(uc)
	ex.upstream = uc
	return nil
}

// known is the answer to a request that the origin need not be asked: an earlier rung has, in the same words. It
// is given once.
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

// ask sends a request and waits for its answer.
func (uc *upstreamConn) roundTrip(ctx context.Context, ex *exchange) (*wire.Response, error) {
	ex.done, ex.authRetried = make(chan exchangeResult, 1), false
	if err := uc.forward(ctx, ex); err != nil {
		return nil, err
	}
	return ex.wait(ctx)
}

// wait waits for the answer to a request that has been sent with done.
func (ex *exchange) wait(ctx context.Context) (*wire.Response, error) {
	select {
	case o := <-ex.done:
		return o.res, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// forward sends a viewer's request. The answer comes by answered, from the leg's
// goroutine, unless somebody waits for it. While the leg's sessions move to
// another origin it waits, too.
func (uc *upstreamConn) forward(ctx context.Context, ex *exchange) error {
	for {
		next, parked := uc.park(ex)
		switch {
		case parked:
			return nil
		case next != nil:
			ex.upstream = next
			return next.forward(ctx, ex)
		case ex.req.Method == "SETUP":
			if err := uc.prepareSetup(ctx, ex); err != nil {
				return err
			}
		}
		err := uc.send(ex)
		if err == nil || !uc.isMigrating() || ex.done != nil {
			return err
		}
		ex.dropSetup() // the origin has gone meanwhile
		ex.transport = ""
	}
}

// answered passes an origin's answer on to the viewer, changed as he must see it,
// and does what it means.
func (uc *upstreamConn) finishExchange(ex *exchange, res *wire.Response) error {
	out := responseRewrite{session: uc.sessionHeader(ex.session)}
	switch { // what has ended has done so before the viewer hears of it: he may ask on at once
	case isRedirect(res): // in the middle of a session: nobody can follow
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("redirected to %s", res.Header.Get("Location"))}
	case res.Code == 454 && ex.session != nil:
		ex.dropSetup()
		ex.session.end("the origin does not know it")
	case ex.req.Method == "SETUP":
		var err error
		if out.transport, err = uc.finishSetup(ex, res); err != nil {
			return err
		}
		out.session = uc.sessionHeader(ex.session)
	case ex.req.Method == "TEARDOWN" && ex.session != nil && res.Code == 200:
		ex.session.end("TEARDOWN")
	case res.Code != 200 && ex.paused:
		ex.session.playing.Store(true) // still
	case res.Code != 200:
	case ex.req.Method == "DESCRIBE":
		uc.handleDescribe(res)
		if err := uc.checkVODOnly(); err != nil {
			return err
		}
		saved := saveRequest(ex.req)
		uc.mu.Lock()
		uc.describeRequest, uc.originalTracks = saved, nil
		uc.mu.Unlock()
		uc.urls.setAliases(nil)
	case ex.session != nil:
		ex.session.onResponse(uc, ex.req, res)
	}
	ex.conn.respond(ex, uc.rewriteResponse(ex, res, out))
	return nil
}

// forViewer is an origin's answer as the viewer may see it.
func (uc *upstreamConn) rewriteResponse(ex *exchange, res *wire.Response, f responseRewrite) *wire.Response {
	f.cseq, f.urls, f.credentials = ex.req.Header.Get("CSeq"), uc.urls, uc.hasCredentials
	h := headerForViewer(res.Header, f)
	if ex.session != nil && h.Get("RTP-Info") != "" && ex.session.splicers != nil { // what answers PLAY is of the leg's goroutine
		editHeader(h, "RTP-Info", ex.session.rewriteRTPInfo)
	}
	return &wire.Response{Code: res.Code, Phrase: res.Phrase, Header: h, Body: uc.rewriteBody(res)}
}

// headerForViewer is an origin's header as the viewer may see it. A session that
// is not ours to name is not named: some origins do before there is one, and
// players would bring that name back.
func headerForViewer(h wire.Header, f responseRewrite) wire.Header {
	if f.session == "" {
		h = withoutHeaders(h, "Session")
	}
	return responseHeader(h, f)
}

// described learns what a stream is, and makes its description the edge's.
func (uc *upstreamConn) handleDescribe(res *wire.Response) {
	if base := res.Header.Get("Content-Location"); base != "" {
		uc.urls.learn(base)
	}
	if isSDP(res) {
		uc.storeSDP(res.Body)
	}
}

// body is an answer's body for the viewer.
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

func (ex *exchange) dropSetup() {
	if ex.setup != nil {
		ex.setup.release()
		ex.setup = nil
	}
}
