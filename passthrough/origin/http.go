package origin

import (
	"context"
	"errors"
	"net/http"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/internal/consistency"
	"weir/passthrough/internal/download"
	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/forward"
	"weir/proxy/login"
)

// RoundTrip implements [proxy.Upstream]. It tries the candidates in order until one responds.
//
// After a failed dial, any request is retried if its body can still be sent. After other errors, only idempotent
// requests are (RFC 9110 §9.2.2). GET and HEAD are also retried after 500, 502, 503 and 504; the last such response is
// returned if no origin does better.
//
// With several origins, RoundTrip also retries missing segments and keeps live playlists from moving backward (package
// consistency), fetches all ranges of a file from one origin and resumes interrupted bodies (package download), and
// hedges slow requests (http_hedge.go).
//
// The response headers must arrive within the timeout that package forward stores in the request's context. After that,
// GET and HEAD move to the next origin, and other methods fail with OriginSlow. Only the context limits the total time.
func (b *Balancer) RoundTrip(req *http.Request) (*http.Response, error) {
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

	credentials credentialPolicy
}

func (hr *httpRouter) tryOrigins(req *http.Request, body *httpclient.RetryableBody) (*http.Response, error) {
	q := selectionCriteria{
		http: true, path: req.URL.Path, stickyKey: hr.streams.StreamKey(req.URL.Path), origin: req.URL.Host,
	}
	rr := &retryableRequest{
		router: hr, req: req, body: body, hardTimeout: headerTimeoutOf(req, body), start: time.Now(),
	}
	mirrors := hr.table.mirrorPool(q)
	canDuplicate := isGetOrHead(req) && body.IsEmpty()
	if mirrors != nil && canDuplicate && hr.opts.Failover.Has("http") {
		rr.pool = mirrors
		rr.pool.budget.credit(retryRatio)
	}
	if rr.pool != nil && q.stickyKey != "" {
		rr.stream = hr.streams.NewRequest(req, rr.pool.path, q.stickyKey)
		q.prefer = rr.stream.PinnedOrigin()
	}
	rr.mirrored = mirrors != nil && req.Method == http.MethodGet
	if rr.mirrored && q.prefer == "" {
		q.prefer = hr.downloads.MirrorOf(req)
	}
	origins, err := hr.table.candidates(q)
	if err != nil {
		return nil, err
	}
	for left := origins; len(left) > 0; {
		o, res, err := rr.sendHedged(left[0], left[1:])
		left = rr.untried(left[1:])
		last := len(left) == 0 || req.Context().Err() != nil || rr.isExpired()
		switch {
		case err == nil && !last && rr.seeksOtherVersion(res):
			rr.keepFallback(res)
		case err == nil && !last && shouldRetry(req, res) && (body.IsEmpty() || req.GetBody != nil):
			rr.log.failed = append(rr.log.failed, o)
			rr.keepFallback(res)
		case err == nil && rr.discardIfWorse(res):
			return rr.giveUp()
		case err == nil:
			o, res = rr.improve(o, res, origins)
			return rr.finish(o, res, q), nil
		case last || !rr.canRetry(err):
			return rr.giveUp()
		}
	}
	return rr.giveUp()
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
	return m.router.send(m.o, m.router.originRequest(req, m.o), w)
}

// send sends one request to one origin, with the edge's credentials if it may have them. The request counts toward the
// origin's load until the response body is fully read, fails or is closed.
func (hr *httpRouter) send(o *origin, out *http.Request, w httpclient.HeaderTimeout) (*http.Response, error) {
	attempt := o.loginTo(out.URL.Path)
	logsIn := hr.credentials.apply(out, o)
	if logsIn && hr.logins.Begin(attempt) != nil {
		if out.Body != nil {
			out.Body.Close() //nolint:errcheck // required by http.RoundTripper
		}
		return nil, loginRefusal()
	}
	o.awaitingHeader.Add(1)
	res, err := httpclient.Send(o.http, out, w, o.acquire())
	o.awaitingHeader.Add(-1)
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
	o.RewriteLocation(res.Header, out.Host)
	return res, nil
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
