package origin

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"weir/passthrough/internal/consistency"
	"weir/passthrough/internal/download"
	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/search"
)

// shouldRetry reports whether res is a server failure that another origin might not have. Statuses such as 501 concern
// the request itself and are not retried.
func shouldRetry(req *http.Request, res *http.Response) bool {
	return isGetOrHead(req) && isServerFailure(res.StatusCode)
}

func isGetOrHead(req *http.Request) bool {
	return req.Method == http.MethodGet || req.Method == http.MethodHead
}

func isServerFailure(code int) bool {
	switch code {
	case http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable,
		http.StatusGatewayTimeout:
		return true
	}
	return false
}

// A retryableRequest is the state of one HTTP request across its attempts at different origins.
type retryableRequest struct {
	router *httpRouter
	req    *http.Request
	body   *httpclient.RetryableBody

	pool   *pool                // origins that can serve the request; nil disables failover
	stream *consistency.Request // nil unless responses of different origins are compared

	search  *search.Search // nil unless other origins may be asked after a refusal
	session search.Session

	hardTimeout time.Duration // header timeout of each attempt; 0 disables it
	start       time.Time

	mirrored bool // other origins may have the same file

	log      originAttempts
	fallback *http.Response // best response rejected so far
	spent    int            // budget tokens spent looking for the requested file version
}

// An originAttempts records which origins a request has tried, and their failures.
type originAttempts struct {
	tried  []*origin
	failed []*origin // responded with a server error
	errs   []error
}

// addResponse records a response of o that is not served.
func (a *originAttempts) addResponse(o *origin, res *http.Response) {
	if search.OfHTTP(res).Verdict == search.Broken {
		a.failed = append(a.failed, o)
	}
}

func (a *originAttempts) add(more originAttempts) {
	a.tried = append(a.tried, more.tried...)
	a.failed = append(a.failed, more.failed...)
	a.errs = append(a.errs, more.errs...)
}

func (rr *retryableRequest) attempt(o *origin, timeout httpclient.HeaderTimeout) (*http.Response, error) {
	out := rr.router.originRequest(rr.req, o)
	body, err := rr.body.Next(rr.req.GetBody)
	if err != nil {
		rr.log.errs = append(rr.log.errs, err)
		return nil, err
	}
	out.Body = body
	rr.log.tried = append(rr.log.tried, o)
	rr.stream.DropSkipDirective(o.name, out.URL)
	res, err := rr.send(o, out, timeout)
	if err != nil {
		rr.log.errs = append(rr.log.errs, err)
	}
	return res, err
}

// send performs one attempt. A hedged request calls it concurrently.
func (rr *retryableRequest) send(o *origin, out *http.Request, w httpclient.HeaderTimeout) (*http.Response, error) {
	began := time.Now()
	w.Hard = rr.hardTimeout
	x, err := rr.router.follow(o, rr.req, out, w)
	if err != nil {
		return nil, err
	}
	if !rr.stream.IsBlocking() {
		o.headerLatency.Observe(time.Since(began))
	}
	if err := rr.scanResponse(&x, w.Soft > 0 && !w.IsLast && rr.stream != nil); err != nil {
		return nil, err
	}
	return x.res, nil
}

// seeksOtherVersion reports whether to try another origin because res shows that this one lacks the file version named
// in If-Range. It spends one token of the retry budget, which finish refunds on success.
func (rr *retryableRequest) seeksOtherVersion(res *http.Response) bool {
	if rr.pool == nil || !download.IsOtherVersion(rr.req, res) || !rr.pool.budget.spend() {
		return false
	}
	rr.spent++
	return true
}

// Ranks of responses, from worst to best.
const (
	rankServerError = iota // 500, 502, 503 or 504
	rankClientError        // any other error status, such as 404
	rankSuccess
)

func responseRank(res *http.Response) int {
	switch {
	case res.StatusCode < http.StatusBadRequest:
		return rankSuccess
	case !isServerFailure(res.StatusCode):
		return rankClientError
	}
	return rankServerError
}

// keepFallback stores res as the response to serve if no origin does better, unless the stored one ranks higher. If no
// origin has the file version that a range request names, the client thus receives another version in full.
func (rr *retryableRequest) keepFallback(res *http.Response) {
	if rr.discardIfWorse(res) {
		return
	}
	rr.closeFallback()
	rr.fallback = res
}

// discardIfWorse closes res and returns true if rr.fallback, the best response from an earlier attempt, ranks higher
// than res.
func (rr *retryableRequest) discardIfWorse(res *http.Response) bool {
	if rr.fallback == nil || responseRank(rr.fallback) <= responseRank(res) {
		return false
	}
	res.Body.Close() //nolint:errcheck // the response is discarded
	return true
}

func (rr *retryableRequest) closeFallback() {
	if rr.fallback != nil {
		rr.fallback.Body.Close() //nolint:errcheck // the response is discarded
	}
}

// finish completes the request with the response from o. If that response is not a server failure, finish records a
// failure for each origin that returned a 5xx earlier. If it is one, no origin is blamed, because a path that fails
// everywhere could otherwise get all origins ejected.
func (rr *retryableRequest) finish(o *origin, res *http.Response, q selectionCriteria) *http.Response {
	rr.closeFallback()
	if rr.spent > 0 && !download.IsOtherVersion(rr.req, res) { // refund a successful search
		rr.pool.budget.credit(float64(rr.spent))
	}
	if !isServerFailure(res.StatusCode) {
		rr.router.recorder.recordSuccess(o)
		for _, bad := range rr.log.failed {
			rr.router.recorder.recordFailure(bad, errServerFailure)
		}
	}
	if rr.mirrored {
		rr.router.downloads.Record(rr.req, res, o.name)
	}
	rr.router.makeResumable(rr.req, res, o, q)
	if rr.mirrored && rr.stream == nil {
		rr.router.streams.Sniff(rr.req.URL.Path, res)
	}
	return res
}

var errServerFailure = errors.New("server error for a request that another origin served")

// canRetry reports whether the request may be sent to another origin after err.
func (rr *retryableRequest) canRetry(err error) bool {
	var refused *proxy.Refusal
	switch {
	case isDialError(err):
		return rr.body.IsUnread() || rr.req.GetBody != nil
	case errors.As(err, &refused): // caused by the viewer, or by the login backoff
		return false
	case httpclient.IsTimeout(err): // the origin may still be processing the request
		return isGetOrHead(rr.req)
	case rr.body.IsEmpty() || rr.req.GetBody != nil:
		return idempotent[rr.req.Method]
	}
	return false
}

// idempotent holds the idempotent methods of RFC 9110 §9.2.2 and the read-only WebDAV methods.
var idempotent = map[string]bool{
	http.MethodGet: true, http.MethodHead: true, http.MethodOptions: true, http.MethodTrace: true,
	http.MethodPut: true, http.MethodDelete: true, "PROPFIND": true, "REPORT": true, "SEARCH": true,
}

// giveUp is called when no more origins will be tried. It returns the best response from an earlier attempt
// (rr.fallback) or, without one, the error for the viewer.
func (rr *retryableRequest) giveUp() (*http.Response, error) {
	if rr.fallback != nil {
		return rr.fallback, nil
	}
	ctx, err := rr.req.Context(), errors.Join(rr.log.errs...)
	var refused *proxy.Refusal
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return nil, ctx.Err() // the viewer has disconnected
	case errors.As(err, &refused):
		return nil, refused
	case ctx.Err() != nil || slices.ContainsFunc(rr.log.errs, httpclient.IsTimeout):
		return nil, &proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: retryAfter, Err: err}
	case slices.ContainsFunc(rr.log.errs, func(err error) bool { return !isDialError(err) }):
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, RetryAfter: retryAfter, Err: err}
	}
	return nil, dialRefusal(ctx, rr.log.errs)
}

// isExpired reports whether the request has taken too long to try another origin.
func (rr *retryableRequest) isExpired() bool {
	return rr.hardTimeout > 0 && time.Since(rr.start) >= slowRequestFactor*rr.hardTimeout
}

// mirrorPool returns the pool for q if more than one origin can serve the request, or else nil.
func (t *originTable) mirrorPool(q selectionCriteria) *pool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pool(httpProtocol, q.path)
	if p == nil || len(p.origins) < 2 || q.origin != "" {
		return nil
	}
	return p
}

// filterUsable returns the origins that are neither down nor ejected.
func (t *originTable) filterUsable(origins []*origin) (usable []*origin) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for _, o := range origins {
		o.health.EndEjection(now)
		if o.health.Usable() {
			usable = append(usable, o)
		}
	}
	return usable
}

// anyUsable returns a healthy origin of p that has room for q, or nil.
func (t *originTable) anyUsable(p *pool, q selectionCriteria) *origin {
	t.mu.Lock()
	defer t.mu.Unlock()
	if usable := t.collect(p, q, time.Now()).usable; len(usable) > 0 {
		return usable[0].origin
	}
	return nil
}

// untried returns the origins that this request has not tried yet.
func (rr *retryableRequest) untried(origins []*origin) []*origin {
	return slices.DeleteFunc(slices.Clone(origins), func(o *origin) bool { return slices.Contains(rr.log.tried, o) })
}

// scanResponse rewrites a manifest, and parses it if it should be compared. An error counts against the origin, and the
// request may be retried elsewhere.
func (rr *retryableRequest) scanResponse(x *exchange, watched bool) error {
	timeout := time.Duration(0)
	switch {
	case watched && rr.stream.IsBlocking(): // the origin may send the headers early and hold back the body
		timeout = httpclient.MaxStallTimeout
	case watched:
		timeout = httpclient.StallTimeout(x.o.bodyLatency.Peak(), 0)
	default: // the viewer is still waiting for the response headers
		timeout = rr.hardTimeout
	}
	err := rr.router.localizeManifest(x, timeout)
	if err == nil && rr.stream != nil {
		err = rr.stream.Scan(x.res, timeout)
	}
	if err != nil {
		x.res.Body.Close() //nolint:errcheck // the body has already failed
		return rr.router.reportError(x.out.Context(), x.o, err)
	}
	return nil
}

// improve returns a better response than res if another of the candidates has one; see [consistency.Request.Improve].
func (rr *retryableRequest) improve(o *origin, res *http.Response, candidates []*origin) (*origin, *http.Response) {
	if rr.stream == nil {
		return o, res
	}
	if !slices.Contains(candidates, o) { // a search has looked beyond the sample of a large pool
		candidates = append(slices.Clip(candidates), o)
	}
	origins := &streamOrigins{rr, candidates, originResponse{o, res}}
	best := rr.stream.Improve(rr.req.Context(), consistency.Response{Response: res, Origin: o.name}, origins)
	return origins.named(best.Origin), best.Response
}

// streamOrigins implements [consistency.Origins] for the candidates of a request.
type streamOrigins struct {
	rr         *retryableRequest
	candidates []*origin
	poor       originResponse // the response to improve
}

func (s *streamOrigins) named(name string) *origin {
	return s.candidates[slices.IndexFunc(s.candidates, func(o *origin) bool { return o.name == name })]
}

func (s *streamOrigins) Spend() bool { return s.rr.pool.budget.spend() }

func (s *streamOrigins) Prefer(origin, outdated string) { s.rr.search.Prefer(origin, outdated) }

func (s *streamOrigins) Untried() (names []string) {
	for _, o := range s.rr.untried(s.rr.router.table.filterUsable(s.candidates)) {
		names = append(names, o.name)
	}
	return names
}

func (s *streamOrigins) Send(name string) (*http.Response, error) {
	o := s.named(name)
	return s.rr.attempt(o, s.rr.timeoutBeside(s.poor, o))
}

// timeoutBeside returns how long to wait for o while a poor response is at hand, and can still be served. That is the
// dial timeout, or longer for a blocking playlist reload. If the poor response is an outdated playlist, or lacks a
// segment that is due, its origin only lags, and another one gets no more time than before a hedge.
func (rr *retryableRequest) timeoutBeside(poor originResponse, o *origin) httpclient.HeaderTimeout {
	timeout := rr.router.opts.Timeout
	switch {
	case rr.stream.IsBlocking():
		timeout = httpclient.MaxStallTimeout
	case o != poor.o && (responseRank(poor.res) == rankSuccess || rr.stream.IsExpectedAt(poor.o.name)):
		timeout = o.headerLatency.StreamThreshold(timeout)
	}
	return httpclient.HeaderTimeout{Soft: timeout}
}

const (
	// The retry budget limits duplicate requests: hedges, and polls for a due segment or a file version. It gains
	// retryRate tokens per second and retryRatio tokens per request, and holds at most retryBurst. A retry that finds
	// the file gets its token back. With a smaller budget, viewers see 404s while one origin lags. With a larger one,
	// requests for nonexistent files cost double, and overloaded origins get more load.
	retryRate  = 10.0
	retryRatio = 0.1
	retryBurst = 20.0
)

// A retryBudget is a token bucket that limits a pool's duplicate requests. The zero value is full.
type retryBudget struct {
	mu     sync.Mutex
	tokens float64
	at     time.Time
}

// refill adds the tokens that have accrued since the last call. b.mu must be held.
func (b *retryBudget) refill() {
	now := time.Now()
	b.tokens, b.at = min(retryBurst, b.tokens+retryRate*now.Sub(b.at).Seconds()), now
}

// credit adds n tokens.
func (b *retryBudget) credit(n float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refill()
	b.tokens = min(retryBurst, b.tokens+n)
}

// spend takes one token, and reports whether there was one.
func (b *retryBudget) spend() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refill()
	if b.tokens < 1 {
		return false
	}
	b.tokens--
	return true
}
