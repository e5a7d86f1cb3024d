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
	"weir/proxy/traffic/uplink"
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
	demand     *uplink.Demand
	interim    chan interimResponse
	private    chan *http.Response // delivers a response that only the leader may have
	leaderGone chan struct{}       // closed when the leader stops waiting; nil for a background fill

	decodableOnly bool // accept only content encodings that the edge can decode
	hasOwnLink    bool // see isRangeOfOwnLink
	hasOwnRange   bool // see needsOwnRange
	noCache       bool // make upstream caches revalidate
	invalidated   bool // an unsafe request for the key has succeeded meanwhile; set by the table

	incoming *store.Fill // the body being stored, if any

	pending       pendingRequests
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
	f.demand = new(uplink.Demand)
	if a.isBackground {
		f.demand = uplink.Background()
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
		for _, f = range e.fills {
			if a.CanJoin(&f.request.Request) || a.awaitsOthers && f.request.awaitsOthers {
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
	ctx, idle := originbody.WithIdleTimeout(uplink.WithDemand(ctx, f.demand), f.c.opt.Timeout)
	defer idle.Stop()
	if f.c.opt.isDefaultTimeout {
		idle.ExtendHeader(f.extendTimeout)
	}
	if f.renewByProbe(ctx) {
		return
	}
	requested := time.Now()
	changed := f.c.hints.changed.Remove(f.request.Key.ID)
	f.noCache = changed || f.request.directives.NoCache
	res, err := f.send(ctx)
	if err != nil {
		if changed {
			f.c.hints.changed.Add(f.request.Key.ID, struct{}{})
		}
		f.failOrServeStale(originbody.CauseOf(ctx, err))
		return
	}
	if res, err = f.repeatWhileDenied(ctx, res); err != nil {
		f.failOrServeStale(originbody.CauseOf(ctx, err))
		return
	}
	defer res.Body.Close() //nolint:errcheck // read-only
	outcome.RemoveEcho(res.Header)
	// A blank response may be an older edge's for a canceled request. As media, it would be stored for an hour.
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
	f.result.isOver = res.Header[stream.EventOverHeader] != nil
	t := &fillResponse{
		cacheFill: f, ctx: ctx, res: res, body: idle.Wrap(res.Body), idle: idle, requestTime: requested,
		responseTime: time.Now(),
	}
	t.handle()
	f.judgePrefetch()
}

// extendTimeout returns how much longer to wait for the header after the timeout: not at all if another origin or a
// stale copy could answer, if the viewers have left, or if the fill keeps others out of a full origin.
func (f *cacheFill) extendTimeout() time.Duration {
	hasAlternative := f.attempts.Origins() > 1 || f.canServeStale(true)
	if hasAlternative || f.waiters.Load() == 0 {
		return 0
	}
	if f.attempts.IsAtLimit() && !f.pending.cancelSecond() { // that makes room
		return 0
	}
	f.trace.MarkOverdue()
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
	ctx = search.WithAttempts(f.c.withOwner(ctx, f.request), f.attempts) // saves a copy of the request
	req := f.originRequest(ctx)
	res, err := f.c.sendPending(&f.pending, f.request, &pendingRequest{req: req, span: wholeFile, attempts: f.attempts})
	if err == nil && f.request.IsDocument {
		f.c.learnFromKey(f.request.Key, req, res)
	}
	return res, err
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
	return rules.ConditionalHeader(m.Header) != nil && m.Status < http.StatusBadRequest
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
