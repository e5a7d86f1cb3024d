package origin

import (
	"context"
	"errors"
	"net/http"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"

	"weir/passthrough/internal/consistency"
	"weir/passthrough/internal/download"
	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/egress"
	"weir/proxy/forward"
	"weir/proxy/login"
	"weir/proxy/playlist"
	"weir/proxy/search"
)

// RoundTrip implements [proxy.Upstream]. It tries the candidates in order until one responds.
//
// After a failed dial, any request is retried if its body can still be sent. After other errors, only idempotent
// requests are (RFC 9110 §9.2.2). If an origin responds, but lacks the resource, is full or is broken, reads and the
// signaling of WHEP and WHIP start a search (http_search.go).
//
// With several origins, RoundTrip also keeps sessions at their origin and live playlists from moving backward (package
// consistency), fetches all ranges of a file from one origin and resumes interrupted bodies (package download), and
// hedges slow requests (http_hedge.go).
//
// Redirects between origins are followed (http_redirect.go), and the URIs in manifests lead to the edge
// (http_manifest.go).
//
// The response headers must arrive within the timeout that package forward stores in the request's context. After that,
// GET and HEAD move to the next origin, and other methods fail with OriginSlow. Only the context limits the total time.
func (b *Balancer) RoundTrip(req *http.Request) (*http.Response, error) {
	req, err := withRepeatableBody(req)
	if err != nil {
		return nil, err
	}
	body := httpclient.NewRetryableBody(req.Body)
	res, err := b.router.tryOrigins(req, body)
	body.Release(err == nil)
	if err != nil {
		b.hintAtGroups(req.URL.Path, err)
	}
	return res, err
}

// An httpRouter sends HTTP requests to the origins of their pool, with failover.
type httpRouter struct {
	opts      *Options
	table     *originTable
	recorder  *healthRecorder
	logins    *login.Backoff
	streams   *consistency.Tracker
	downloads *download.Tracker
	metrics   *metrics
	log       *zap.Logger

	credentials    credentialPolicy
	manifestMemory *semaphore.Weighted // see longManifestMemory
}

func (hr *httpRouter) tryOrigins(req *http.Request, body *httpclient.RetryableBody) (*http.Response, error) {
	q := selectionCriteria{
		protocol: httpProtocol, path: req.URL.Path, stickyKey: hr.streams.StreamKey(req.URL.Path), origin: req.URL.Host,
	}
	rr := &retryableRequest{
		router: hr, req: req, body: body, hardTimeout: headerTimeoutOf(req, body), start: time.Now(),
	}
	mirrors := hr.table.mirrorPool(q)
	if mirrors != nil {
		rr.useMirrors(mirrors, &q)
	}
	origins, err := hr.table.candidates(q)
	if err != nil {
		return nil, err
	}
	for left := origins; len(left) > 0; {
		var a httpAttempt
		a.o, a.res, a.err = rr.sendHedged(left[0], left[1:])
		isSearched := rr.needsSearch(a)
		if isSearched {
			a = rr.runSearch(a, &searchPool{hr.recorder, q, origins})
		}
		left = rr.untried(left[1:])
		last := len(left) == 0 || req.Context().Err() != nil || rr.isExpired()
		switch {
		case a.err != nil && (last || isSearched || !rr.canRetry(a.err)):
			return rr.giveUp()
		case a.err != nil:
		case !last && rr.seeksOtherVersion(a.res):
			rr.keepFallback(a.res)
		case !last && rr.fallback != nil && shouldRetry(req, a.res):
			rr.log.addResponse(a.o, a.res)
			rr.keepFallback(a.res)
		case rr.discardIfWorse(a.res):
			return rr.giveUp()
		default:
			o, res := rr.improve(a.o, a.res, origins)
			if mirrors != nil {
				rr.remember(o, res, mirrors)
			}
			return rr.finish(o, res, q), nil
		}
	}
	return rr.giveUp()
}

// useMirrors prepares the request for a pool of several origins, and adds to q what is known about them.
func (rr *retryableRequest) useMirrors(mirrors *pool, q *selectionCriteria) {
	hr, req := rr.router, rr.req
	if isGetOrHead(req) && rr.body.IsEmpty() && hr.opts.Failover.Has("http") {
		rr.pool = mirrors
		rr.pool.budget.credit(retryRatio)
	}
	if rr.pool != nil && q.stickyKey != "" {
		rr.stream = hr.streams.NewRequest(req, mirrors.id, q.stickyKey)
	}
	if resource, ok := hr.resourceOf(req, rr.body); ok {
		rr.search = hr.table.newSearch(mirrors, resource)
		q.locate(rr.search)
	}
	rr.mirrored = req.Method == http.MethodGet
	q.prefer, rr.session = hr.streams.SessionOrigin(req, mirrors.id)
	q.isUnknown = q.isUnknown && rr.session != search.KnownSession
	if rr.mirrored && q.prefer == "" {
		q.prefer = hr.downloads.MirrorOf(req)
	}
	if q.location.HasLeft(q.prefer, time.Now()) {
		q.prefer, rr.session = "", search.NoSession
	}
}

// makeResumable makes the body of res, the response of o, continue on another origin for q after a failure, if that is
// enabled and safe.
func (hr *httpRouter) makeResumable(req *http.Request, res *http.Response, o *origin, q selectionCriteria) {
	if forward.IsBuffered(res.Body) || !hr.opts.Failover.Has("http") {
		return
	}
	hr.downloads.MakeResumable(req, res, mirror{hr, o}, func() (others []download.Origin) {
		q := q
		q.avoid, q.dryRun = []string{o.name}, true
		candidates, _ := hr.table.candidates(q) // none after an error
		for _, other := range candidates {
			if other != o {
				others = append(others, mirror{hr, other})
			}
		}
		return others
	})
}

// A mirror implements [download.Origin].
type mirror struct {
	router *httpRouter
	o      *origin
}

func (m mirror) Name() string            { return m.o.name }
func (m mirror) RecordFailure(err error) { m.router.recorder.recordFailure(m.o, err) }

func (m mirror) Latency() (header, body *httpclient.Latency) {
	return &m.o.headerLatency, &m.o.bodyLatency
}

func (m mirror) Send(req *http.Request, w httpclient.HeaderTimeout) (*http.Response, error) {
	x, err := m.router.follow(m.o, req, m.router.originRequest(req, m.o), w)
	return x.res, err
}

// send sends one request to one origin, with the edge's credentials if it may have them. The request counts toward the
// origin's load until the response body is fully read, fails or is closed.
func (hr *httpRouter) send(o *origin, out *http.Request, w httpclient.HeaderTimeout) (*http.Response, error) {
	if o.Bucket != nil && out.Method != http.MethodOptions { // a CORS preflight needs no signature
		return hr.sendSigned(o, out, w)
	}
	attempt := o.loginTo(out.URL.Path)
	logsIn := hr.credentials.apply(out, o)
	if logsIn && hr.logins.Begin(attempt) != nil {
		if out.Body != nil {
			out.Body.Close() //nolint:errcheck // required by http.RoundTripper
		}
		return nil, loginRefusal()
	}
	res, err := o.roundTrip(out, w)
	if err != nil {
		return nil, hr.reportError(out.Context(), o, err)
	}
	switch {
	case !logsIn:
	case res.StatusCode == http.StatusUnauthorized:
		hr.logins.Reject(attempt, loginRefusal())
	case res.StatusCode < http.StatusBadRequest:
		hr.logins.Accept(attempt)
	}
	if logsIn {
		ignoreVaryAuthorization(res.Header)
	}
	hr.credentials.observe(out, res, o)
	return res, nil
}

// sendSigned is send for a private bucket.
func (hr *httpRouter) sendSigned(o *origin, out *http.Request, w httpclient.HeaderTimeout) (*http.Response, error) {
	if out.Body != nil {
		out.Body.Close() //nolint:errcheck // required by http.RoundTripper
	}
	signed, err := o.Bucket.Sign(out, o.Header)
	if err != nil {
		return nil, err
	}
	res, err := o.roundTrip(signed, w)
	if err == nil {
		err = o.Bucket.Check(res)
	}
	if err != nil {
		return nil, hr.reportError(out.Context(), o, err)
	}
	return res, nil
}

func (o *origin) roundTrip(out *http.Request, w httpclient.HeaderTimeout) (*http.Response, error) {
	o.awaitingHeader.Add(1)
	defer o.awaitingHeader.Add(-1)
	res, err := httpclient.Send(o.http, o.Proxy.Request(out), w, o.acquire())
	if o.Proxy != nil {
		return egress.Check(res, err)
	}
	return res, err
}

// reportError records err as a failure of o if the origin is at fault, and returns err. Dial errors have already been
// recorded by connect.
func (hr *httpRouter) reportError(viewer context.Context, o *origin, err error) error {
	var refused *proxy.Refusal
	isExcused := isDialError(err) || errors.As(err, &refused) || errors.Is(err, httpclient.ErrHedged)
	if viewer.Err() == nil && !isExcused {
		hr.recorder.recordFailure(o, err)
	}
	return err
}

// originRequest returns a shallow copy of req, addressed to o. The copy shares the trailers, which are filled in after
// the body has been read.
func (hr *httpRouter) originRequest(req *http.Request, o *origin) *http.Request {
	out := new(http.Request)
	*out = *req
	if req.Header == nil {
		out.Header = http.Header{}
	}
	if playlist.Of(req.URL.Path).IsManifest() {
		out.Header = withReadableCodings(out.Header)
	}
	out.URL = o.HTTPURL(req.URL)
	out.URL.User = nil
	out.URL.RawQuery, out.URL.ForceQuery = req.URL.RawQuery, req.URL.ForceQuery
	if hr.opts.Host != "preserve" {
		out.Host = ""
	}
	if host := o.Header.Get("Host"); host != "" {
		out.Host = host
	}
	return out
}

// slowRequestFactor multiplies the header timeout for requests that are slow by design: a blocking playlist reload
// waits up to three target durations, and an upload needs processing time. It also limits the total time of all
// attempts.
const slowRequestFactor = 3

// headerTimeoutOf returns the time allowed for the response headers of req. Zero means that only the request's context
// applies.
func headerTimeoutOf(req *http.Request, body *httpclient.RetryableBody) time.Duration {
	limit := forward.HeaderTimeout(req.Context())
	if !body.IsEmpty() || consistency.IsBlockingReload(req.URL) {
		limit *= slowRequestFactor
	}
	return limit
}
