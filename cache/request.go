package cache

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"time"

	"golang.org/x/net/http/httpguts"

	"weir/cache/internal/cors"
	"weir/cache/internal/credential"
	"weir/cache/internal/live"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/cache/media"
	"weir/cache/rules"
	"weir/proxy"
	"weir/proxy/optional"
	"weir/proxy/search"
	"weir/proxy/stream"
)

// A viewerRequest holds the state of one HTTP request while the cache serves it.
type viewerRequest struct {
	c       *Cache
	w       http.ResponseWriter
	req     *http.Request
	ticket  proxy.Ticket
	options pathOptions // of a GET or HEAD
	peeked  peekedManifest
	status  cacheStatus
	grant   *cors.Grant // for the response from an object; may be nil

	sent      int64    // body bytes
	checksum  uint32   // of those bytes; see addToChecksum
	cookies   []string // that the origin has set for this viewer
	isGranted bool     // its fill has needed one of its headers
	hasFailed bool     // the response has an error status

	sharedKey keys.Key
	key       keys.Key // sharedKey, or the full key after addQuery
	byteRange live.RangeRequest
	hasWaited bool // staleWait has passed, so a repeated lookup accepts a stale object at once

	attempts        search.Attempts
	own             *fillRequest // what a fill would have sent, if the viewer's own request follows a denial
	endProbe        func()       // nil unless that request is a probe
	hasAwaitedProbe bool
	hasLedFailure   bool // see sharing.Memory.MayNeedOwn

	document     documentMode
	needsOwnFill bool // a shared fill of the document has been in vain

	claim        *credential.Claim // nil unless the option credential applies
	refusedFills int

	placements optional.Placer // set if a peer asks for the origin of a manifest
}

// maxLookups bounds how often a request repeats its lookup because the cache changed under it. After that, it is
// proxied without caching.
const maxLookups = 6

// ServeHTTP implements http.Handler.
func (c *Cache) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if isUpgrade(req) {
		c.env.Next.ServeHTTP(w, req)
		return
	}
	ticket, refusal := proxy.AdmitHTTP(c.env.Gate, w, req)
	if refusal != nil {
		return
	}
	defer ticket.Close()
	v := viewerRequest{c: c, w: w, req: req, ticket: ticket, sharedKey: c.keys.Of(req)}
	v.key = v.sharedKey
	switch {
	case req.Method == http.MethodGet || req.Method == http.MethodHead:
		defer v.measureOffload()
		v.serveGet()
	case req.Method == http.MethodOptions && v.servePreflight():
	default:
		v.forward("method", nil)
	}
}

// isUpgrade reports whether req is a protocol upgrade. An Upgrade header counts only if Connection lists it (RFC 9110
// §7.8).
func isUpgrade(req *http.Request) bool {
	return req.Header["Upgrade"] != nil && req.Method == http.MethodGet &&
		httpguts.HeaderValuesContainsToken(req.Header["Connection"], "upgrade")
}

// serveGet serves a GET or HEAD request from the cache or through a fill.
func (v *viewerRequest) serveGet() {
	c, h := v.c, v.req.Header
	q := lookupRequest{path: v.req.URL.Path, query: v.req.URL.RawQuery, directives: noDirectives, req: v.req}
	q.options = c.optionsOf(q.path)
	v.options = q.options
	if h["Cache-Control"] != nil || h["Pragma"] != nil {
		q.directives = c.directivesOf(v.req, v.key)
	}
	// Peers and looping proxies always add Via. A request that starts no fill, as from a new owner, cannot loop.
	if h["Via"] != nil && !q.directives.OnlyIfCached && (v.rejectLoop() || v.rejectIfNotOwner()) {
		return
	}
	if h[optional.PlacementHeader] != nil && v.rejectIfPlacedElsewhere() {
		return
	}
	delete(h, sharing.ViewerHeader)
	switch q.options.effectOn(v.req) {
	case noEffect:
		delete(h, sharing.CheckedHeader)
		if v.asksForDocument(&q) {
			v.beginDocument()
		}
	case proxiedForViewer:
		v.forward("bypass", nil)
		return
	case sharedAfterCheck:
		v.beginClaim(q.options)
	}
	for range maxLookups {
		if v.tryServe(&q) {
			return
		}
	}
	v.forward("miss", nil)
}

// tryServe looks up the object and serves a hit, starts or joins a fill, or bypasses the cache. It returns false if the
// cache changed meanwhile and the lookup must be repeated.
func (v *viewerRequest) tryServe(q *lookupRequest) (served bool) {
	c, now := v.c, time.Now()
	q.key = v.key
	if v.document != notDocument {
		return v.tryServeDocument(q, now)
	}
	f := c.lookup(q, now)
	if c.hasMediaRules(media.Segment) {
		v.byteRange = c.live.RangeRequestOf(v.sharedKey.ID, v.req)
	}
	if v.byteRange.IsValid() {
		f = v.lookupRange(*q, f, now)
	}
	if c.isHit(q, &f, now) {
		return v.serveHit(f.object, f.meta, f.usability, now)
	}
	if v.shouldAddQuery(q, &f, now) {
		v.addQuery()
		return false
	}
	o, m, d := f.object, f.meta, q.directives
	if f.isServable() && f.denial == sharing.MaybeDenied && !d.OnlyIfCached {
		if next := v.probe(m.Status, m.Vary, nil); next != shareResponse {
			return next == probeServed
		}
	}
	if o == nil && c.awaitDiskScan(v.req) {
		return false
	}
	if o != nil && c.isOngoingBroadcast(o, m, now) {
		o.Invalidate() // current viewers keep it; this one starts a new fill at the live edge
		return false
	}
	if o != nil && c.lacksCookie(m) {
		o.Invalidate()
		return false
	}
	isStalePlaylist := f.usability == rules.StaleWhileRevalidate && m.Class.IsLive() && c.hasMediaRules(m.Class)
	switch {
	case o != nil && f.usability != rules.Usable && m.isThrottled(now):
		v.status = cacheStatus{hit: true, stale: true}
		return v.respond(o, m, now)
	case f.isServable() && m.isFailure() && !d.OnlyIfCached && v.mayNeedOwn(v.fillRequest(), m.Status):
		v.forward("request", nil)
		return true
	case isStalePlaylist && !d.OnlyIfCached && !v.hasWaited:
		return v.serveMiss(o, m, "stale", time.After(staleWait))
	case f.usability != rules.MustValidate:
		return v.serveHit(o, m, f.usability, now)
	case d.OnlyIfCached:
		v.respondError(http.StatusGatewayTimeout, "Not Cached")
		return true
	case v.rejectPastEnd(now):
		return true
	}
	return v.serveFromOrigin(&f, d, now)
}

// awaitDiskScan reports whether a miss has waited for the scan at startup.
func (c *Cache) awaitDiskScan(req *http.Request) bool {
	return c.store.tiers.Disk != nil && c.store.tiers.Disk.AwaitScan(req.Context())
}

// serveFromOrigin is tryServe for a request that is no hit.
func (v *viewerRequest) serveFromOrigin(f *lookupResult, d rules.RequestDirectives, now time.Time) (served bool) {
	c, o, m := v.c, f.object, f.meta
	why := forwardReason(o, m, c.store.table.variants(v.key.ID))
	isUncacheable := f.uncacheableUntil.After(now) || o == nil && v.isPresumedPrivate()
	if reason := v.bypassReason(o, d, isUncacheable, why); reason != "" {
		v.forward(reason, nil)
		return true
	}
	switch {
	case !v.canStandIn(f, d, now):
		return v.serveMiss(o, m, why, nil)
	case v.hasWaited || c.isUpstreamSilent(now):
		return v.serveHit(o, m, rules.StaleWhileRevalidate, now)
	}
	return v.serveMiss(o, m, why, time.After(staleWait))
}

// isPresumedPrivate reports whether earlier fills suggest that the response would be for this viewer only.
func (v *viewerRequest) isPresumedPrivate() bool {
	known, path := v.c.sharing, v.req.URL.Path
	if v.document != notDocument {
		return false
	}
	if v.claim != nil {
		return known.IsUnstorable(v.key, path)
	}
	return known.IsPrivate(v.key, path) || known.IsForOneViewer(v.key, path)
}

// serveHit serves a usable object, and revalidates it in the background if it is stale. It returns false if the object
// is gone.
func (v *viewerRequest) serveHit(o *object, m *objectMetadata, use rules.ReusePolicy, now time.Time) (served bool) {
	if use == rules.StaleWhileRevalidate {
		v.c.joinFill(v.fillRequest(), v.req.Header, o, m, nil, nil)
	}
	v.status = cacheStatus{hit: true, stale: use == rules.StaleWhileRevalidate}
	if v.respond(o, m, now) {
		return true
	}
	v.status = cacheStatus{}
	return false
}

// bypassReason decides whether a miss must be proxied without caching. If so, it returns the reason as a value for the
// fwd parameter of Cache-Status (RFC 9211), and otherwise "". why is the fwd value for the miss itself.
func (v *viewerRequest) bypassReason(o *object, d rules.RequestDirectives, uncacheableUntil bool, why string) string {
	switch {
	case d.NoStore:
		return "request"
	case uncacheableUntil:
		return "bypass"
	case v.req.Method == http.MethodHead && !v.canFillForHead(o):
		return why // do not fetch a whole body for a HEAD request
	case v.req.ContentLength != 0: // the origin may interpret the request body
		return "request"
	case o != nil && v.isRefetchTooLarge(o.meta.Load(), d):
		return "request"
	}
	return ""
}

// canFillForHead reports whether a HEAD request may start a fill. o is the cached object, or nil.
func (v *viewerRequest) canFillForHead(o *object) bool {
	if o == nil {
		return v.c.isManifest(media.ClassOfPath(v.req.URL.Path))
	}
	m := o.meta.Load()
	return m.Sliced || v.c.isManifest(m.Class)
}

// serveMiss starts or joins a fill and serves its result. why is the fwd parameter (RFC 9211). If timeout is not nil
// and fires first, the stale object o is served. It returns false if the lookup must be repeated.
func (v *viewerRequest) serveMiss(o *object, m *objectMetadata, why string, timeout <-chan time.Time) (served bool) {
	c := v.c
	a := v.fillRequest()
	if timeout == nil && (c.sharing.IsRefused(&a.Request, servedAt(m)) || v.attempts.Left() <= 1) {
		v.status = cacheStatus{fwd: why}
		v.forwardOwn(a)
		return true
	}
	a.viewerRange = rangeOf(v.req)
	f, first := c.joinFill(a, v.req.Header, o, m, c.firstSlice(v.req, o, a), &v.attempts)
	if f == nil {
		return false
	}
	v.status = cacheStatus{fwd: why, collapsed: !first}
	if !first {
		a.trace.Join(f.trace)
	} else if o == nil {
		c.prefetchBeside(a)
	}
	if !a.isBackground {
		f.demand.Promote()
	}
	isColdWait := !first && a.awaitsOthers && timeout == nil
	if isColdWait {
		timeout = time.After(maxColdWait)
	}
	res, end := v.waitForFill(f, first, timeout)
	switch end {
	case viewerLeft:
		panic(http.ErrAbortHandler)
	case waitTimedOut:
		if isColdWait {
			v.hasAwaitedProbe = true
			return false
		}
		v.hasWaited = true
		if !m.Class.IsLive() { // canStandIn may no longer hold
			c.noteSilence()
			return false
		}
		v.status = cacheStatus{hit: true, stale: true}
		return v.respond(o, m, time.Now())
	}
	if o != nil && f.result.denial != sharing.NotDenied {
		c.verdicts.Revoke(m.viewerAt(v.addr()))
	}
	if v.isFromPeer() && f.result.status >= http.StatusBadRequest && res == nil {
		v.attempts.Report(v.w.Header())
	}
	if served, isDone := v.followDenial(f, a, res); isDone {
		return served
	}
	return v.respondFromFill(f, a, res)
}

// servedAt returns when the origin last served the file of m, which may be nil.
func servedAt(m *objectMetadata) time.Time {
	if m == nil || m.Status != http.StatusOK {
		return time.Time{}
	}
	return m.Answered
}

// respondFromFill serves the result of a finished fill. res is the private response if this request led the fill, and
// otherwise nil. It returns false if the lookup must be repeated.
func (v *viewerRequest) respondFromFill(f *cacheFill, a *fillRequest, res *http.Response) (served bool) {
	switch f.result.outcome {
	case outcomePrivate, outcomeBypass:
		switch {
		case res != nil && !v.isWrongRange(f, res):
			v.isGranted = v.claim == nil && f.request.HasGrant(false)
			v.servePrivate(res)
			return true
		case res != nil:
			closeBody(res)
		// The origin is failing. Proxying each waiting viewer separately would add to its load.
		case f.result.isFailure && !a.HasUnknown:
			if f.result.isOver {
				v.w.Header().Set(stream.EventOverHeader, "1")
			}
			v.fail(&proxy.Refusal{
				Reason: proxy.OriginBad, Err: fmt.Errorf("origin returned status %d", f.result.status),
				RetryAfter: max(f.result.retryAfter, time.Second),
			})
			return true
		}
		v.forward(v.status.fwd, nil)
	case outcomeRetry:
		return false
	case outcomeFailed:
		v.fail(f.result.err)
	case outcomeStored, outcomeValidated, outcomeStale:
		if !a.isSatisfiedBy(f.result.object, v.req.Header) { // a different variant
			// The origin required extra headers that this viewer may also have, so repeat the lookup.
			if f.request.AddedHeaders() > a.AddedHeaders() {
				return false
			}
			v.forward(v.status.fwd, nil)
			return true
		}
		if v.c.isForOtherQuery(a.Key, f.result.object.meta.Load()) {
			v.forward(v.status.fwd, nil)
			return true
		}
		if f.result.object.meta.Load().isOutdatedFor(&v.byteRange) {
			return false
		}
		if f.attempts == &v.attempts {
			v.cookies = f.result.cookies
		}
		v.status.fwdStatus, v.status.stored, v.status.stale = f.result.status, f.result.outcome == outcomeStored &&
			!f.result.object.meta.Load().Verdict.Brief, f.result.outcome == outcomeStale
		return v.respond(f.result.object, f.result.object.meta.Load(), time.Now())
	}
	return true
}

// servePrivate sends an uncacheable origin response to the viewer whose request started the fill.
func (v *viewerRequest) servePrivate(res *http.Response) {
	defer res.Body.Close() //nolint:errcheck // the fill waits for this
	// Closing the body ends the fill, which unblocks a read from an idle origin.
	body := res.Body
	stop := context.AfterFunc(v.req.Context(), func() { _ = body.Close() })
	defer stop()
	isUnmodified := rules.EvaluatePreconditions(v.req.Header, res.Header) == rules.NotModified
	if res.StatusCode == http.StatusOK && isUnmodified { // the fill has had no preconditions
		res = &http.Response{
			StatusCode: http.StatusNotModified, Header: res.Header, Body: http.NoBody, ProtoMajor: 1, ProtoMinor: 1,
		}
	}
	v.forward(v.status.fwd, res)
}

// isWrongRange reports whether the uncacheable response to a fill cannot answer the viewer's Range request, because the
// fill requested different bytes.
func (v *viewerRequest) isWrongRange(f *cacheFill, res *http.Response) bool {
	switch {
	case v.req.Header["Range"] == nil, f.hasOwnRange:
		return false
	// the fill requested the whole object, because the viewer has credentials
	case res.StatusCode == http.StatusOK && f.slice == nil:
		return acceptsRanges(res.Header) && v.req.Header.Get("Range") != "bytes=0-"
	case res.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return v.req.Header["If-Range"] != nil // a failed If-Range selects the whole object
	case res.StatusCode == http.StatusBadRequest && f.slice == nil: // some origins serve only range requests
		v.c.store.table.update(f.request.Key.ID, func(e *tableEntry) {
			e.uncacheableUntil, e.noSliceUntil = time.Now().Add(uncacheableTTL), time.Time{}
		})
		return true
	}
	return false
}

// A fillWaitResult says why a request stopped waiting for a fill.
type fillWaitResult uint8

const (
	fillDone fillWaitResult = iota
	viewerLeft
	waitTimedOut
)

// waitForFill blocks until the fill finishes, the viewer disconnects or timeout fires. It returns a response only to
// the fill's leader, and only if that response cannot be shared.
func (v *viewerRequest) waitForFill(
	f *cacheFill, first bool, timeout <-chan time.Time,
) (res *http.Response, end fillWaitResult) {
	private, interim := f.private, f.interim
	if !first {
		private, interim = nil, nil
	} else {
		defer close(f.leaderGone)
	}
	done := f.done
	for {
		select {
		case r := <-interim:
			v.sendInterim(r)
		case res := <-private:
			return res, fillDone
		case <-done:
			if len(interim) > 0 {
				continue
			}
			if private == nil || f.result.outcome != outcomePrivate {
				return nil, fillDone
			}
			done = nil // the private response is about to arrive
		case <-timeout:
			return nil, waitTimedOut
		case <-v.req.Context().Done():
			return nil, viewerLeft
		}
	}
}

func (v *viewerRequest) sendInterim(r interimResponse) {
	if !v.req.ProtoAtLeast(1, 1) {
		return // RFC 9110 §15.2
	}
	h := v.w.Header()
	maps.Copy(h, r.header)
	v.extendDeadline()
	v.w.WriteHeader(r.status)
	v.setWriteDeadline(time.Time{}) // in HTTP/2 it would reset the stream while the fill is still running
	for name := range r.header {
		delete(h, name)
	}
}

// fillRequest returns the request for the object that the latest lookup was for.
func (v *viewerRequest) fillRequest() *fillRequest {
	if v.document != notDocument {
		return v.documentRequest()
	}
	a := v.c.newFillRequest(v.req)
	a.Key, a.HasFullKey, a.byteRange = v.key, v.key != v.sharedKey, v.byteRange
	a.isBackground = v.isWarming()
	if v.claim != nil {
		a.Request, a.claim = v.claim.Request(), v.claim
	}
	if header := v.byteRange.Header; header != "" {
		a.Key.ID += rangeSeparator + header
	}
	return a
}

// fail sends the error response for err.
func (v *viewerRequest) fail(err error) {
	if v.req.Context().Err() != nil {
		panic(http.ErrAbortHandler) // the viewer has disconnected
	}
	if v.isFromPeer() { // the peer must not take this edge's error for the origin's response
		err = &proxy.Refusal{Reason: proxy.PeerChain, Err: err}
		v.attempts.Report(v.w.Header())
	}
	v.extendDeadline()
	v.ticket.Failed()
	v.setErrorCORS()
	v.w.Header()["Cache-Status"] = v.status.append(nil, v.c.id)
	proxy.Refused(err).WriteHTTP(v.w)
}

func (v *viewerRequest) addr() netip.Addr { return proxy.ViewerFrom(v.req.Context()).Addr.Addr() }

// isFromPeer reports whether the client is another edge.
func (v *viewerRequest) isFromPeer() bool { return proxy.ViewerFrom(v.req.Context()).Peer }

func (v *viewerRequest) respondError(code int, text string) {
	v.extendDeadline()
	v.ticket.Failed()
	v.setErrorCORS()
	v.w.Header()["Cache-Status"] = v.status.append(nil, v.c.id)
	http.Error(v.w, text, code)
}

// ServeRTSP implements proxy.Handler by passing the connection to the next mode.
func (c *Cache) ServeRTSP(ctx context.Context, rc *proxy.RTSPConn) { c.env.Next.ServeRTSP(ctx, rc) }
