package origin

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/passthrough/internal/consistency"
	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/forward"
)

func isGetOrHead(req *http.Request) bool {
	return req.Method == http.MethodGet || req.Method == http.MethodHead
}

// A retryableRequest is the state of one HTTP request across its attempts at different origins. It is the HTTP side of
// [search.Run], whose policies are in http_policies.go.
type retryableRequest struct {
	router *httpRouter
	req    *http.Request
	body   *httpclient.RetryableBody
	opts   proxy.FetchOptions

	budget    *search.Attempts // opts.Attempts, or else ownBudget; nil for a folder
	ownBudget search.Attempts

	hardTimeout time.Duration // header timeout of each attempt; 0 disables it
	start       time.Time

	origins      []*origin // the balancer's candidates, best first
	candidates   *searchPool
	pool         *pool                // nil unless the request may be hedged, compared and resumed
	stream       *consistency.Request // nil unless responses of different origins are compared
	search       *search.Search
	tag          consistency.Tag // req lacks it
	isSearchable bool            // other origins may be asked after a response
	session      search.Session
	isNewMount   bool // see placeIcecastSource

	inUse            *origin // nil without pool; see http_in_use.go
	hasInUseAnswered atomic.Bool

	// These are set before search.Run asks any origin.
	race      *search.Race[httpAttempt]
	late      chan httpAttempt // delivers the first attempt if that is slow; otherwise nil
	isStalled bool             // the first response is the manifest of a stalled or slow stream

	hasBackupFolder bool        // it has the file
	isRefused       atomic.Bool // by any server; set only with hasBackupFolder

	isLooping atomic.Bool // the first attempt or its timer has started the loop

	mu          sync.Mutex
	attempts    []*attemptRecord
	errs        []error
	timedOut    []*origin
	isLateAsked bool                       // the loop waits for late, or has received it
	poor        search.Result[httpAttempt] // what the search is to improve on
}

// An attemptRecord describes an attempt that has begun.
type attemptRecord struct {
	o       *origin
	began   time.Time
	wasDown bool          // the origin was not usable then
	silence time.Duration // how long it had taken when it was canceled, or 0; read only after the loop
}

// run sends the request to the first candidate, and to others if that does not settle it. The first attempt, which is
// nearly always the only one, runs on the caller's goroutine. If it is slow, its timer starts the loop.
func (rr *retryableRequest) run() httpAttempt {
	o, ctx := rr.origins[0], rr.req.Context()
	if rr.search == nil { // there is no other origin
		return rr.attempt(ctx, o, httpclient.Limits{})
	}
	rr.attempts = append(rr.attempts, &attemptRecord{o: o, began: rr.start})
	delay := rr.hedgeDelay(o)
	if delay == never {
		return rr.loop(rr.attempt(ctx, o, httpclient.Limits{}))
	}
	var best httpAttempt
	late, done := make(chan httpAttempt), make(chan struct{})
	hedge := func() (isAborted bool) {
		if rr.isLooping.Swap(true) {
			return false
		}
		defer close(done)
		defer proxy.Recover(rr.router.log, proxy.ScopeHTTP, nil)
		rr.late = late
		best = rr.loop(httpAttempt{o: o})
		return best.res == nil || best.o != o
	}
	first := rr.attempt(ctx, o, httpclient.Limits{Soft: delay, OnExpiry: hedge, IsLast: len(rr.origins) == 1})
	if !rr.isLooping.Swap(true) {
		return rr.loop(first)
	}
	select {
	case late <- first:
		<-done
	case <-done:
		first.close()
	}
	if best.res != nil && best.o != o {
		rr.router.metrics.hedged.Add(1)
	}
	return best
}

// loop returns first if it settles the request, and otherwise the best attempt at any origin.
func (rr *retryableRequest) loop(first httpAttempt) httpAttempt {
	result := search.Result[httpAttempt]{Origin: first.o.name, Value: first}
	if rr.late == nil {
		rr.isStalled = first.err == nil && !first.endsEarly && rr.stream.SeeksLiveManifest(first.forTracker())
		result.Answer = rr.answerOf(first)
	}
	if rr.isStalled {
		result.Verdict = search.Lacks
	}
	rr.noteAnswer(first, result.Verdict)
	best := search.Run(rr.req.Context(), rr.search, result, search.Request[httpAttempt]{
		Ask: rr.ask, Discard: httpAttempt.close, Policies: rr.policies, IsBetter: httpAttempt.isBetter,
		IsSequential: rr.isSequential(), IsPending: rr.late != nil, IsPatient: true, IsOptional: rr.isStalled,
		Session: rr.session, Attempts: rr.budget,
	})
	if len(rr.attempts) > 1 {
		rr.recordOutcome(best)
	}
	return best.Value
}

// isSequential reports whether the request has side effects, and so is sent to one origin at a time.
func (rr *retryableRequest) isSequential() bool {
	return !isGetOrHead(rr.req) || !rr.body.IsEmpty() || rr.req.Header.Get("Upgrade") != ""
}

// ask implements [search.Request.Ask].
func (rr *retryableRequest) ask(ctx context.Context, name string) (a httpAttempt, answer search.Answer) {
	a.o, a.err = rr.candidates.named(name), &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: retryAfter}
	defer proxy.Recover(rr.router.log, proxy.ScopeHTTP, nil)
	if a.o == nil {
		return a, answer
	}
	record, poor, isLate := rr.begin(a.o)
	switch {
	case isLate:
		select {
		case a = <-rr.late:
		case <-ctx.Done():
		}
	case a.o.isAtLimit():
		a.err = errAtLimit
		rr.addError(a)
	default:
		a = rr.attempt(ctx, a.o, rr.timeoutAt(a.o, poor))
	}
	answer = rr.answerOf(a)
	if ctx.Err() != nil {
		record.silence = time.Since(record.began)
	}
	if rr.isStalled && answer.Verdict >= search.Outdated {
		answer.Verdict = search.Lacks
		if rr.stream.CanReplace(a.forTracker(), poor.Value.forTracker()) {
			answer.Verdict = search.Served
		}
	}
	rr.noteAnswer(a, answer.Verdict)
	return a, answer
}

// begin records the start of an attempt. isLate is true if that is the first one, which is already under way.
func (rr *retryableRequest) begin(o *origin) (record *attemptRecord, poor search.Result[httpAttempt], isLate bool) {
	wasDown := len(rr.router.table.filterUsable([]*origin{o})) == 0
	rr.mu.Lock()
	defer rr.mu.Unlock()
	if rr.late != nil && o == rr.origins[0] && !rr.isLateAsked {
		rr.isLateAsked = true
		return rr.attempts[0], rr.poor, true
	}
	record = &attemptRecord{o: o, began: time.Now(), wasDown: wasDown}
	rr.attempts = append(rr.attempts, record)
	return record, rr.poor, false
}

func (rr *retryableRequest) addError(a httpAttempt) {
	rr.mu.Lock()
	defer rr.mu.Unlock()
	rr.errs = append(rr.errs, a.err)
	if isTimeout(a.err) {
		rr.timedOut = append(rr.timedOut, a.o)
	}
}

func isTimeout(err error) bool {
	netErr, ok := errors.AsType[net.Error](err)
	return httpclient.IsTimeout(err) || (ok && netErr.Timeout())
}

func (rr *retryableRequest) errors() []error {
	rr.mu.Lock()
	defer rr.mu.Unlock()
	return rr.errs
}

// attempt sends the request to o. It may be called concurrently.
func (rr *retryableRequest) attempt(ctx context.Context, o *origin, w httpclient.Limits) (a httpAttempt) {
	a.o = o
	began := time.Now()
	if !rr.mayServeSegment(ctx, o) {
		a.res = notFound(rr.req)
		return a
	}
	if w.OnExpiry != nil { // a wait for the origin's playlist must not postpone the hedge
		w.Soft = max(w.Soft-time.Since(began), time.Nanosecond)
	}
	a.err = rr.send(ctx, &a, w)
	if a.err == nil && rr.stream.HasRegistered(a.manifest) {
		a.close()
		a = httpAttempt{o: o}
		a.err = rr.send(ctx, &a, w)
	}
	if rr.hasBackupFolder && rr.isRefusal(a) {
		rr.isRefused.Store(true)
	}
	isAbandoned := ctx.Err() != rr.req.Context().Err() || errors.Is(a.err, httpclient.ErrHedged)
	if a.err != nil && !isAbandoned {
		rr.addError(a)
	}
	isSilent := a.err != nil && (isAbandoned || ctx.Err() != nil || isTimeout(a.err))
	a.isAnswered = !isSilent
	return a
}

func (rr *retryableRequest) send(ctx context.Context, a *httpAttempt, w httpclient.Limits) (err error) {
	out := rr.router.originRequest(ctx, rr.req, a.o)
	out.Body, err = rr.body.Next(rr.req.GetBody)
	if err != nil {
		return err
	}
	rr.stream.DropSkipDirective(a.o.name, out.URL)
	isOtherManifest := rr.stream.IsManifest() && a.o != rr.inUse
	if isOtherManifest || rr.stream.IsElsewhere(a.o.name) {
		out.Header = withoutValidators(out.Header)
	}
	began := time.Now()
	w.Hard = rr.hardTimeout
	if rr.opts.IsDefaultTimeout {
		o := a.o
		w.Extend = func() time.Duration { return rr.extendTimeout(o) }
	}
	if attempts := rr.opts.Attempts; attempts != nil { // a fill has its own timer
		attempts.WatchLimit(a.o.isAtLimit)
	}
	start := exchange{o: a.o, req: rr.req, out: out, budget: rr.budget, isForEdge: rr.opts.IsForEdge}
	x, err := rr.router.follow(start, w)
	if err != nil {
		return err
	}
	a.latency = time.Since(began)
	if !rr.stream.IsBlocking() {
		a.o.headerLatency.Observe(a.latency)
	}
	text, err := rr.router.readManifest(&x, rr.stream.IsManifest(), rr.manifestTimeout(x.o, w))
	if err != nil {
		x.res.Body.Close() //nolint:errcheck // the body has already failed
		return rr.router.reportError(ctx, x.o, err)
	}
	a.res = x.res
	a.manifest = rr.stream.Parse(a.forTracker(), text)
	if rr.sampleClock(ctx, a) {
		a.manifest = rr.stream.Parse(a.forTracker(), text)
	}
	a.endsEarly = isOtherManifest && rr.stream.EndsEarly(a.forTracker(), rr.inUse.name) && rr.isInUseSlow()
	a.isPremature = isOtherManifest && a.manifest.IsOtherPackager() && rr.isInUseSlow() && !rr.isInUseDraining()
	a.isOutdated = a.endsEarly || a.isPremature || (rr.stream.IsOutdated(a.forTracker()) && !a.manifest.IsAwaited())
	return nil
}

// extendTimeout returns how much longer to wait for o after the header timeout: not at all if something else could
// answer, or if the request keeps others out. The origin's silence is reported now, in either case.
func (rr *retryableRequest) extendTimeout(o *origin) time.Duration {
	isOther := func(usable *origin) bool { return usable != o }
	canFailOver := isGetOrHead(rr.req) && slices.ContainsFunc(rr.router.table.filterUsable(rr.origins), isOther)
	extra := forward.LastResortTimeout - rr.hardTimeout
	hasAlternative := canFailOver || rr.hasBackupFolder
	if hasAlternative || extra <= 0 || o.isAtLimit() {
		return 0
	}
	rr.router.recorder.recordFailure(o, httpclient.ErrStalled)
	outcome.TraceOf(rr.req.Context()).MarkOverdue()
	return extra
}

// manifestTimeout returns how long a read of a manifest from o may block.
func (rr *retryableRequest) manifestTimeout(o *origin, w httpclient.Limits) time.Duration {
	switch isWatched := w.Soft > 0 && !w.IsLast && rr.stream != nil; {
	case !isWatched: // the viewer is still waiting for the response headers
		return rr.hardTimeout
	case rr.stream.IsBlocking(): // the origin may send the headers early and hold back the body
		return httpclient.MaxStallTimeout
	}
	return httpclient.StallTimeout(o.bodyLatency.Peak(), 0)
}

// recordOutcome applies the result of a loop that has asked several origins.
func (rr *retryableRequest) recordOutcome(best search.Result[httpAttempt]) {
	streams, isFound := rr.router.streams, best.Verdict == search.Served
	switch {
	case rr.isStalled:
	case rr.poor.Verdict == search.Lacks:
		streams.CountSearch(isFound)
	case rr.poor.Verdict == search.Outdated && rr.stream.IsManifest():
		rr.stream.RecordNewerManifest(isFound, rr.poor.Origin, best.Origin)
	case rr.poor.Verdict == search.Outdated && !isFound: // any client can name a version that never existed
		rr.pool.budget.credit(float64(1 - len(rr.attempts)))
	}
	if isFound && rr.session == search.UnknownSession {
		streams.AdoptSessions(rr.req, rr.search.Resource.Pool, best.Origin)
	}
	if best.Verdict < search.Outdated {
		return
	}
	// An origin is at fault if another one was much faster, and not merely if both were slow.
	limit := httpclient.HedgeFactor * best.Value.latency
	if rr.stream.IsBlocking() {
		limit = max(limit, rr.router.opts.Timeout, 3*rr.stream.TargetDuration())
	}
	for _, a := range rr.attempts {
		if a.silence >= max(limit, rr.hedgeDelay(a.o)) {
			rr.router.recorder.recordFailure(a.o, httpclient.ErrStalled)
		}
	}
}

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

// failure returns the error for the viewer when no origin has responded.
func (rr *retryableRequest) failure() error {
	ctx, errs := rr.req.Context(), rr.errors()
	err := errors.Join(errs...)
	var refused *proxy.Refusal
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err() // the viewer has disconnected
	case errors.As(err, &refused):
		return refused
	case ctx.Err() != nil || slices.ContainsFunc(errs, httpclient.IsTimeout):
		return &proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: retryAfter, Err: err}
	case slices.ContainsFunc(errs, func(err error) bool { return !isDialError(err) }):
		return &proxy.Refusal{Reason: proxy.OriginBad, RetryAfter: retryAfter, Err: err}
	}
	return dialRefusal(ctx, errs)
}

// isExpired reports whether the request has taken too long to try another origin.
func (rr *retryableRequest) isExpired() bool {
	return rr.hardTimeout > 0 && time.Since(rr.start) >= slowRequestFactor*rr.hardTimeout
}

// mirrorPool returns the pool for q and its size if more than one origin can serve the request, or else nil.
func (t *originTable) mirrorPool(q selectionCriteria) (p *pool, size int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p = t.pool(httpProtocol, q.path)
	if p == nil || len(p.origins) < 2 || q.origin != "" {
		return nil, 1
	}
	return p, len(p.origins)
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
