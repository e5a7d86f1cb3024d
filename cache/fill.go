package cache

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/media"
	"weir/cache/internal/originbody"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/internal/store"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/forward"
)

// A cacheFill is one origin request on behalf of all viewers that want the same object. They wait for its result. The
// viewer whose request started the fill is its leader.
type cacheFill struct {
	c          *Cache
	request    *fillRequest
	cached     *object          // the cached object that needs replacing, or nil
	stale      *object          // cached, if it can be revalidated; otherwise nil
	slice      *rules.ByteRange // the range to request; nil for the whole object
	attempts   *search.Attempts // the leader's, if there is one
	trace      *outcome.Trace   // that of request, for the waiting viewers to read
	demand     *proxy.Demand
	interim    chan interimResponse
	private    chan *http.Response // delivers a response that only the leader may have
	leaderGone chan struct{}       // closed when the leader stops waiting; nil for a background fill

	decodableOnly bool // accept only content encodings that the edge can decode
	hasOwnLink    bool // see isRangeOfOwnLink
	hasOwnRange   bool // see needsOwnRange
	noCache       bool // make upstream caches revalidate
	invalidated   bool // an unsafe request for the key has succeeded meanwhile; set by the table

	incoming *store.Fill // the body being stored, if any

	first         *cacheFill // the fill that this one repeats, or nil
	race          fillRace
	waiters       atomic.Int32 // in waitForFill
	began         time.Time
	overdueOnce   sync.Once
	overdueSignal chan struct{} // see overdue

	done   chan struct{} // closed when result is set
	result fillResult
}

// A fillResult is the result of a shared origin request (a fill), which the viewers that waited for it read.
type fillResult struct {
	outcome fillOutcome
	status  int     // the origin's status code; 0 if there was no response
	object  *object // the object to serve, if the response can be shared
	err     error   // set with outcomeFailed

	denial     sharing.Denial
	needsQuery bool          // see objectMetadata.NeedsQuery
	isFailure  bool          // see sharing.IsFailure
	isOver     bool          // see stream.EventOverHeader
	retryAfter time.Duration // see throttleDelay

	isForLeader   bool      // the response says nothing about other viewers
	cookies       []string  // for the leader, if the fill has had its own
	acceptedUntil time.Time // of the leader of a checked fill

	term        check.Term      // of the origin's answer to the leader; zero if a peer has answered without asking
	isFromOwner bool            // of a cluster
	isPermitted bool            // the owner has the origin's permission to share it
	isOwnMedia  bool            // see proxy.OwnMediaHeader
	unstored    *objectMetadata // of a response that only the leader gets; may be nil
}

// A fillOutcome says how a shared origin request (a fill) ended, and so what the viewers that waited for it do next.
type fillOutcome uint8

const (
	outcomeStored    fillOutcome = iota // serve the new object
	outcomeValidated                    // serve the cached object, which has been revalidated
	outcomeStale                        // serve the stale object, because the origin failed
	outcomePrivate                      // the leader gets the response; the others are proxied separately
	outcomeBypass                       // all waiters are proxied separately
	outcomeRetry                        // repeat the lookup; the next fill sends a different request
	outcomeFailed                       // respond with an error
)

// newFill returns a fill that has not started. leader is the budget of the viewer that will wait for it, or nil.
func (c *Cache) newFill(a *fillRequest, stale *object, want *rules.ByteRange, leader *search.Attempts) *cacheFill {
	f := &cacheFill{
		c: c, request: a, stale: stale, slice: want, done: make(chan struct{}),
		interim: make(chan interimResponse, 4), began: time.Now(),
	}
	f.attempts, f.trace = cmp.Or(leader, new(search.Attempts)), a.trace
	f.demand, f.race.superseded = new(proxy.Demand), make(chan struct{})
	if a.isBackground {
		f.demand = proxy.BackgroundDemand()
		f.demand.IsPrefetch = leader == nil
	}
	if leader != nil {
		f.private, f.leaderGone = make(chan *http.Response), make(chan struct{})
	}
	return f
}

// joinFill returns the running origin fetch (fill) that a request can share, or starts a new one. The caller passes the
// object and metadata that its lookup found as cached and of. joinFill returns nil if either has changed since, or if
// too many fills are pending; the caller then repeats the lookup.
func (c *Cache) joinFill(
	a *fillRequest, req http.Header, cached *object, of *objectMetadata, want *rules.ByteRange, leader *search.Attempts,
) (f *cacheFill, first bool) {
	until, _ := c.hints.decodableUntil.Get(a.Key.ID)
	c.store.table.update(a.Key.ID, func(e *tableEntry) {
		if now := selectVariant(e.objects, req); now != cached || now != nil && now.meta.Load() != of {
			return
		}
		if cached == nil && e.uncacheableUntil.After(time.Now()) { // a fill has ended since the lookup
			return
		}
		if a.awaitsOthers && len(e.objects) > a.knownCopies { // likewise, and its copy may justify a shared one
			return
		}
		for _, f = range e.fills {
			canJoin := a.CanJoin(&f.request.Request) || (a.awaitsOthers && f.request.awaitsOthers)
			if canJoin && f.isOpen() {
				return
			}
		}
		f = nil
		if c.store.table.pending.Load() >= maxPendingFills {
			return
		}
		if e.noSliceUntil.After(time.Now()) {
			want = nil
		}
		stale := cached
		if stale != nil && !of.hasUsableValidator() {
			stale = nil
		}
		f, first = c.newFill(a, stale, want, leader), true
		f.cached, f.decodableOnly = cached, until.After(time.Now())
		e.fills = append(e.fills, f)
	})
	if first && !c.background.spawn(f.run) {
		f.fail(&proxy.Refusal{Reason: proxy.Draining})
	}
	return f, first
}

// run sends the origin request, publishes the result and reads the body into the cache. It outlives the request that
// started it.
func (f *cacheFill) run() {
	defer proxy.Recover(f.c.log, proxy.ScopeFill, f.abort)
	ctx := httptrace.WithClientTrace(f.c.background.ctx, &httptrace.ClientTrace{Got1xxResponse: f.onInterim})
	ctx, idle := originbody.WithIdleTimeout(ctx, f.c.opt.Timeout)
	defer idle.Stop()
	if f.c.opt.isDefaultTimeout && f.first == nil {
		idle.ExtendHeader(f.extendTimeout)
	}
	if f.request.IsMadeOwn {
		f.c.hints.ownFills.Add(f.request.Key.ID, f.began)
	}
	if f.first == nil && f.renewByProbe(ctx) {
		return
	}
	requested := time.Now()
	res := f.fetch(ctx, idle)
	if res == nil {
		return
	}
	defer res.Body.Close() //nolint:errcheck // read-only
	outcome.RemoveEcho(res.Header)
	// A blank response may be a server's for a canceled request. As media, it would be stored for an hour.
	isBlankMedia := f.request.Class != media.Other && !f.request.IsPersonalFill() && forward.IsBlank(res)
	if isBlankMedia {
		f.finish(outcomeBypass, nil)
		return
	}
	f.result.status, f.result.isFailure = res.StatusCode, sharing.IsFailure(res)
	if f.request.Header["Cookie"] != nil {
		f.result.cookies = res.Header["Set-Cookie"]
	}
	f.result.retryAfter = throttleDelay(res)
	if f.result.retryAfter > 0 && !f.request.IsForLeader() { // otherwise the limit may be that of one viewer
		f.c.checks.limiter.Pause(f.c.env.Origins.PoolOf(f.request.Path), time.Now().Add(f.result.retryAfter+staleWait))
	}
	f.result.isOver = res.Header[stream.EventOverHeader] != nil
	t := &fillResponse{
		cacheFill: f, ctx: ctx, res: res, body: idle.Wrap(res.Body), idle: idle, requestTime: requested,
		responseTime: time.Now(),
	}
	t.handle()
	f.judgePrefetch()
}

// fetch returns the response that the fill is to handle. Without one, it finishes the fill and returns nil.
func (f *cacheFill) fetch(ctx context.Context, idle *originbody.IdleTimer) *http.Response {
	changed := f.first == nil && f.c.hints.changed.Remove(f.request.Key.ID)
	f.noCache = changed || f.request.directives.NoCache
	var res *http.Response
	var err error
	if f.first == nil {
		res, err = f.sendBeforeChecks(ctx)
	} else if res = f.runSecond(ctx, idle); res == nil {
		return nil
	}
	if err == nil {
		res, err = f.repeatWhileDenied(ctx, res)
	} else if changed {
		f.c.hints.changed.Add(f.request.Key.ID, struct{}{})
	}
	err = originbody.CauseOf(ctx, err)
	if second := f.settleRace(ctx, res, err); second != nil && f.yieldsTo(second, res) {
		closeBody(res)
		f.finish(outcomeRetry, nil)
		return nil
	}
	if err != nil {
		f.failOrServeStale(err)
		return nil
	}
	return res
}

// extendTimeout returns how much longer to wait for the header after the timeout: not at all if another origin or a
// stale copy could answer, if the viewers have left and no second fill's copy is to be replaced, or if the fill keeps
// others out of a full origin.
func (f *cacheFill) extendTimeout() time.Duration {
	hasAlternative := f.attempts.Origins() > 1 || f.canServeStale(true)
	second, _ := f.race.entry()
	isAwaited := f.waiters.Load() > 0 || (second != nil && !proxy.IsClosed(second.done))
	if hasAlternative || !(isAwaited || f.race.isSuperseded()) {
		return 0
	}
	if f.attempts.IsAtLimit() && !f.race.stop() { // canceling a second fill makes room
		return 0
	}
	if isAwaited {
		f.trace.MarkOverdue()
	}
	return forward.LastResortTimeout - f.c.opt.Timeout
}

// judgePrefetch records a finished prefetch whose object no viewer can be served from.
func (f *cacheFill) judgePrefetch() {
	if f.private != nil || f.cached != nil {
		return
	}
	if o := f.result.object; o != nil && f.result.denial == sharing.NotDenied {
		if v := o.meta.Load().Verdict; v.Fresh > 0 && !v.NoCache {
			return
		}
	}
	f.c.sharing.RecordVainPrefetch(&f.request.Request)
}

// send sends the fill's request, through the edge that owns the object if there is one.
func (f *cacheFill) send(ctx context.Context) (*http.Response, error) {
	f.c.sharing.Prepare(&f.request.Request, f.attempts)
	var opts proxy.FetchOptions
	if f.first == nil {
		opts = f.c.routeOf(f.request)
	}
	opts.Attempts, opts.Demand = f.attempts, f.demand
	req := f.originRequest(ctx)
	res, err := f.c.sendFill(f.request, req, opts)
	if err != nil {
		return nil, err
	}
	if f.request.IsDocument {
		f.c.learnFromKey(f.request.Key, req, res)
	}
	f.result.term, f.result.isFromOwner = check.Term{}, f.c.isFromOwner(opts, res)
	f.result.isPermitted = f.result.isFromOwner && sharing.IsPermitted(res.Header) && !f.request.IsChecked()
	f.result.isOwnMedia = res.Header[proxy.OwnMediaHeader] != nil &&
		(f.result.isFromOwner || !sharing.IsFromEdge(res.Header)) // an older edge passes it on to a lower tier
	if !f.result.isFromOwner || sharing.HasCheck(res.Header) {
		f.result.term = f.request.TermOf(res.Header)
	}
	return res, nil
}

// rateLimitDelays are the times after which a fill is repeated if checks may have used up the origin's rate limit.
var rateLimitDelays = [...]time.Duration{200 * time.Millisecond, 400 * time.Millisecond, 800 * time.Millisecond}

// sendBeforeChecks is send, but holds the checks back and repeats the fill if the origin seems to limit its rate, as
// nginx's limit_req does with 503. The limit that one viewer's request meets may be that viewer's.
func (f *cacheFill) sendBeforeChecks(ctx context.Context) (*http.Response, error) {
	res, err := f.send(ctx)
	for _, delay := range rateLimitDelays {
		if err != nil || !f.mayBeCrowdedOut(res) {
			break
		}
		closeBody(res)
		f.c.checks.limiter.Pause(f.c.env.Origins.PoolOf(f.request.Path), time.Now().Add(delay+rateLimitDelays[0]))
		proxy.Sleep(ctx, delay)
		res, err = f.send(ctx)
	}
	return res, err
}

func (f *cacheFill) mayBeCrowdedOut(res *http.Response) bool {
	isLimited := res.StatusCode == http.StatusTooManyRequests || res.StatusCode == http.StatusServiceUnavailable
	if !isLimited || res.Header["Retry-After"] != nil || f.request.IsForLeader() || f.attempts.Left() == 0 {
		return false
	}
	return f.c.checks.limiter.IsLimited(f.c.env.Origins.PoolOf(f.request.Path))
}

// An interimResponse is a 102 Processing or a 103 Early Hints (RFC 8297).
type interimResponse struct {
	status int
	header http.Header
}

// onInterim passes an interim response on to the fill's leader.
func (f *cacheFill) onInterim(code int, h textproto.MIMEHeader) error {
	if code >= http.StatusProcessing && f.private != nil {
		proxy.TrySend(f.interim, interimResponse{code, http.Header(h)}) // it is optional
	}
	return nil
}

// hasUsableValidator reports whether a 304 would prove the object unchanged. It would not for a live manifest that was
// fetched in the second of its last write (RFC 9110 §8.8.2.2): nginx derives its ETag from that second and the size.
func (m *objectMetadata) hasUsableValidator() bool {
	if age, ok := m.fileAge(); ok && age < time.Second && m.Class.IsLive() {
		return false
	}
	return rules.ConditionalHeader(m.Header) != nil && m.Status < http.StatusBadRequest && m.isConfirmable()
}

// originRequest builds the HTTP request of the fill, including its validators and range.
func (f *cacheFill) originRequest(ctx context.Context) *http.Request {
	if f.stale != nil && !f.request.canValidate(f.stale.meta.Load()) {
		f.stale = nil
	}
	req := f.request.httpRequest(ctx)
	if f.stale != nil {
		maps.Copy(req.Header, rules.ConditionalHeader(f.stale.meta.Load().Header))
	}
	f.hasOwnLink = f.isRangeOfOwnLink()
	f.hasOwnRange = f.needsOwnRange()
	if f.hasOwnRange {
		maps.Copy(req.Header, f.request.viewerRange)
	} else if f.slice != nil {
		req.Header["Range"] = []string{rangeHeader(*f.slice)}
	}
	if f.decodableOnly { // see decodableOnlyTTL
		delete(req.Header, "Accept-Encoding")
		if strings.Contains(f.request.Header.Get("Accept-Encoding"), "gzip") {
			req.Header["Accept-Encoding"] = []string{"gzip"}
		}
	}
	if f.noCache {
		req.Header["Cache-Control"] = []string{"no-cache"}
	} else if directive := f.c.live.StartDirective(f.request.Key.Host(), f.request.Path); directive != "" {
		req.Header["Cache-Control"] = []string{directive}
	}
	return req
}

// rangeHeader formats a Range header for one range. A From of -1 selects the last To bytes, and a To of -1 the rest.
func rangeHeader(s rules.ByteRange) string {
	if s.From < 0 {
		return fmt.Sprintf("bytes=-%d", s.To)
	}
	if s.To < 0 {
		return fmt.Sprintf("bytes=%d-", s.From)
	}
	return fmt.Sprintf("bytes=%d-%d", s.From, s.To-1)
}

// finish ends the fill with the outcome how, removes it from the object table and wakes the waiting viewers. The other
// fields of f.result must already be set. If mark is not nil, finish calls it with the key's table entry locked.
func (f *cacheFill) finish(how fillOutcome, mark func(*tableEntry)) {
	f.result.outcome = how
	if how == outcomeValidated {
		f.countAsCheck(f.result.object)
	}
	f.c.store.table.update(f.request.Key.ID, func(e *tableEntry) {
		if mark != nil {
			mark(e)
		}
		e.removeFill(f)
	})
	close(f.done)
}

// fail finishes the fill with an error.
func (f *cacheFill) fail(err error) {
	f.result.err = err
	f.finish(outcomeFailed, nil)
}

// failOrServeStale finishes a fill that got no usable response. It serves the stale object if that is allowed.
func (f *cacheFill) failOrServeStale(err error) {
	f.c.metrics.failures.inc()
	if f.serveStale(true) {
		return
	}
	f.fail(err)
}

// serveStale gives the waiting viewers the stale cached object if it may be served after an origin error, and reports
// whether it did. gone is true if the origin sent no usable response.
func (f *cacheFill) serveStale(gone bool) bool {
	if !f.canServeStale(gone) {
		return false
	}
	f.result.object = f.cached
	f.finish(outcomeStale, nil)
	return true
}

func (f *cacheFill) canServeStale(gone bool) bool {
	if f.cached == nil || f.cached.IsInvalid() {
		return false
	}
	m := f.cached.meta.Load()
	if m.Requester == sharing.ByOwner && m.Owner != f.request.viewer {
		return false
	}
	return m.Verdict.CanServeOnError(m.age(time.Now()), gone)
}

// abort ends a fill that panicked. Its waiters and readers get an error, and the incomplete object is dropped.
func (f *cacheFill) abort(err error) {
	err = &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	f.c.metrics.failures.inc()
	if !proxy.IsClosed(f.done) {
		f.fail(err)
	}
	if f.private != nil {
		close(f.private) // the first waiter may be expecting a private response
	}
	if f.incoming != nil {
		f.incoming.End(err)
	}
}
