package cache

import (
	"cmp"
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
	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
	"weir/proxy/policy/search"
)

// A viewerRequest holds the state of one HTTP request while the cache serves it.
type viewerRequest struct {
	c       *Cache
	w       http.ResponseWriter
	req     *http.Request
	ticket  proxy.Ticket
	options pathOptions   // of a GET or HEAD
	q       lookupRequest // likewise
	peeked  peekedManifest
	status  cacheStatus
	grant   *cors.Grant // for the response from an object; may be nil

	sent      int64    // body bytes
	checksum  uint32   // of those bytes; see addToChecksum
	cookies   []string // that the origin has set for this viewer
	isGranted bool     // its fill has needed one of its headers
	hasFailed bool     // the response has an error status

	isRefusedToEdge bool // the edge's anonymous request does not get the response that is proxied

	sharedKey keys.Key
	key       keys.Key // sharedKey, or the full key after addQuery
	byteRange live.RangeRequest
	hasWaited bool // staleWait has passed, so a repeated lookup accepts a stale object at once

	attempts        search.Attempts
	own             *fillRequest // what a fill would have sent, if the viewer's own request follows a denial
	endProbe        func()       // nil unless that request is a probe
	hasAwaitedProbe bool
	hasRetried      bool // see startSecond
	hasLedFailure   bool // see sharing.Memory.MayNeedOwn

	document     documentMode
	knownCopies  int  // of the document, at the latest lookup
	needsOwnFill bool // a shared fill of the document has been in vain

	claim        *credential.Claim // nil unless the option credential applies
	refusedFills int

	placements proxy.Placer // set if a peer asks for the origin of a manifest
}

// A step is what a GET or HEAD needs next. Each step returns the one that follows it; see serveGet.
type step uint8

const (
	stepDone    step = iota // the response has been sent
	stepLookup              // find the object; again if the cache or the viewer's key has changed
	stepFill                // start or join a fill
	stepWait                // wait for that fill
	stepDenial              // follow the origin's denial of the fill, or else take its result
	stepJudge               // decide whether the viewer may have the object
	stepRespond             // send the object
)

// A lookupPass holds what the steps have found since the latest lookup.
type lookupPass struct {
	lookupResult // after a fill, the object and the metadata are the fill's
	now          time.Time

	wasScanning   bool // the startup scan of the disk was incomplete before the lookup
	canServeStale bool // object is served if the fill takes longer than staleWait

	fill           *cacheFill
	request        *fillRequest // what the viewer's fill sends; nil if it has joined a publicFill
	hasStartedFill bool
	private        *http.Response // the fill's response, if only this viewer may have it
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
	v := viewerRequest{c: c, w: w, req: req, ticket: ticket}
	options := c.optionsOf(req.URL.Path)
	config := c.keysWith(options.unkeyed)
	v.sharedKey = config.Of(req)
	v.key = v.sharedKey
	switch {
	case req.Method == http.MethodGet || req.Method == http.MethodHead:
		v.options = options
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
	var p lookupPass
	q := &v.q
	next := v.begin(q, &p)
	for lookups := 0; next != stepDone; {
		switch next {
		case stepLookup:
			lookups++
			if lookups > maxLookups {
				v.forward("miss", nil)
				return
			}
			next = v.lookUp(q, &p)
		case stepFill:
			next = v.startFill(q, &p)
		case stepWait:
			next = v.awaitFill(&p)
		case stepDenial:
			next = v.followDenial(&p)
		case stepJudge:
			next = v.judgeObject(q, &p)
			v.status.isPermitted = next == stepRespond && v.c.passesPermissionOn(q, p.meta)
		case stepRespond:
			next = v.respond(p.object, p.meta, p.now)
		}
	}
}

// begin describes the request in q, and answers one that the cache must not look up.
func (v *viewerRequest) begin(q *lookupRequest, p *lookupPass) step {
	c, h := v.c, v.req.Header
	*q = lookupRequest{
		path: v.req.URL.Path, query: v.req.URL.RawQuery, options: v.options, directives: noDirectives, req: v.req,
	}
	if h["Cache-Control"] != nil || h["Pragma"] != nil {
		q.directives = c.directivesOf(v.req, v.key)
	}
	// Peers and looping proxies always add Via. A request that starts no fill, as from a new owner, cannot loop.
	if h["Via"] != nil && !q.directives.OnlyIfCached && (v.rejectLoop() || v.rejectIfNotOwner()) {
		return stepDone
	}
	if h[proxy.PlacementHeader] != nil && v.rejectIfPlacedElsewhere() {
		return stepDone
	}
	delete(h, sharing.ViewerHeader)
	v.markScheme(q)
	if h[proxy.RelayHeader] != nil && v.isFromPeer() { // the peer is cut off from the origins
		v.w.Header().Set(proxy.RelayHeader, "1")
		return v.forward("request", nil)
	}
	if v.asksForClock() && !q.directives.OnlyIfCached {
		return v.forward("bypass", nil)
	}
	switch q.options.effectOn(v.req) {
	case noEffect:
		delete(h, sharing.CheckedHeader)
		if v.asksForDocument(q) {
			v.beginDocument()
		} else if f, since := deferredFill(v.req.Context(), v.key); f != nil {
			p.now = since
			return v.join(p, f)
		}
	case proxiedForViewer:
		return v.forward("bypass", nil)
	case sharedAfterCheck:
		v.beginClaim(q.options)
	}
	return stepLookup
}

// lookUp finds the object, and decides whether it is served, filled or bypassed.
func (v *viewerRequest) lookUp(q *lookupRequest, p *lookupPass) step {
	c := v.c
	if v.status.hit { // that object has gone
		v.status = cacheStatus{}
	}
	q.key = v.key
	*p = lookupPass{now: time.Now(), wasScanning: c.store.isScanning()}
	p.lookupResult = c.lookup(q, p.now)
	if v.document != notDocument {
		return v.useDocument(q, p)
	}
	if c.hasMediaRules(media.Segment) {
		v.byteRange = c.live.RangeRequestOf(v.sharedKey.ID, v.req)
	}
	if v.byteRange.IsValid() {
		p.lookupResult = v.lookupRange(*q, p.lookupResult, p.now)
	}
	if c.isHit(q, &p.lookupResult, p.now) {
		return v.useCopy(p, rules.Usable)
	}
	if v.shouldAddQuery(q, &p.lookupResult, p.now) {
		v.addQuery()
		return stepLookup
	}
	if p.isServable() && p.denial == sharing.MaybeDenied && !q.directives.OnlyIfCached {
		if next := v.probe(p.meta.Status, p.meta.Vary, nil); next != stepRespond {
			return next
		}
	}
	if v.awaitDiskScan(p) {
		return stepLookup
	}
	// The current viewers of a broadcast keep it. This one starts a new fill at the live edge.
	if p.object != nil && (c.isOngoingBroadcast(p.object, p.meta, p.now) || c.lacksCookie(p.meta)) {
		p.object.Invalidate()
		return stepLookup
	}
	return v.useMedia(p, q.directives)
}

// useMedia is the end of lookUp for anything but a document.
func (v *viewerRequest) useMedia(p *lookupPass, d rules.RequestDirectives) step {
	m := p.meta
	isStalePlaylist := p.usability == rules.StaleWhileRevalidate && m.Class.IsLive() && v.c.hasMediaRules(m.Class)
	switch {
	case p.object != nil && p.usability != rules.Usable && m.isThrottled(p.now):
		return v.useStale()
	case p.isServable() && m.isFailure() && !d.OnlyIfCached && v.mayNeedOwn(v.fillRequest(), m.Status):
		return v.forward("request", nil)
	case isStalePlaylist && !d.OnlyIfCached && !v.hasWaited:
		v.status = cacheStatus{fwd: "stale"}
		p.canServeStale = true
		return stepFill
	case p.isServable():
		return v.useCopy(p, p.usability)
	case d.OnlyIfCached:
		return v.respondError(http.StatusGatewayTimeout, "Not Cached")
	case v.rejectPastEnd(p.now):
		return stepDone
	}
	return v.useOrigin(p, d)
}

// awaitDiskScan makes a miss wait for the startup scan. It reports whether the scan has ended since the lookup began,
// which must then be repeated.
func (v *viewerRequest) awaitDiskScan(p *lookupPass) bool {
	return p.object == nil && p.wasScanning && v.c.store.tiers.Disk.AwaitScan(v.req.Context())
}

// useOrigin is the end of lookUp for a request that the cache cannot serve at once.
func (v *viewerRequest) useOrigin(p *lookupPass, d rules.RequestDirectives) step {
	c, o := v.c, p.object
	why := forwardReason(o, p.meta, c.store.table.variants(v.key.ID))
	isUncacheable := p.uncacheableUntil.After(p.now) || o == nil && v.isPresumedPrivate()
	if reason := v.bypassReason(o, d, isUncacheable, why); reason != "" {
		return v.forward(reason, nil)
	}
	p.canServeStale = v.canStandIn(&p.lookupResult, d, p.now)
	if p.canServeStale && (v.hasWaited || c.isUpstreamSilent(p.now)) {
		return v.useCopy(p, rules.StaleWhileRevalidate)
	}
	v.status = cacheStatus{fwd: why}
	return stepFill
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

// useCopy chooses the cached object for the response, and revalidates it in the background if it is stale.
func (v *viewerRequest) useCopy(p *lookupPass, use rules.ReusePolicy) step {
	if use == rules.StaleWhileRevalidate {
		a := v.fillRequest()
		a.viewer = v.c.viewerOf(&v.q)
		v.c.joinFill(a, v.req.Header, p.object, p.meta, nil, nil)
		return v.useStale()
	}
	v.status = cacheStatus{hit: true}
	return stepJudge
}

// useStale chooses the cached object for the response, although it has expired.
func (v *viewerRequest) useStale() step {
	v.status = cacheStatus{hit: true, stale: true}
	return stepJudge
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

// startFill starts or joins a fill.
func (v *viewerRequest) startFill(q *lookupRequest, p *lookupPass) step {
	c := v.c
	if v.canJoinPublicFill(p) {
		if f := c.publicFill(q, p.now); f != nil {
			return v.join(p, f)
		}
	}
	a := v.fillRequest()
	if !p.canServeStale && (c.sharing.IsRefused(&a.Request, servedAt(p.meta)) || v.attempts.Left() <= 1) {
		return v.forwardOwn(a)
	}
	a.viewerRange, a.viewer = rangeOf(v.req), c.viewerOf(q)
	p.request = a
	if v.isOwnFillDue(a, p) {
		a = v.ownRequest(*a)
	}
	slice := c.firstSlice(v.req, p.object, a)
	p.fill, p.hasStartedFill = c.joinFill(a, v.req.Header, p.object, p.meta, slice, &v.attempts)
	if p.fill == nil {
		return stepLookup
	}
	if !p.hasStartedFill {
		return v.join(p, p.fill)
	}
	if p.object == nil {
		c.prefetchBeside(p.request)
	}
	return stepWait
}

// join makes the request wait for another one's fill.
func (v *viewerRequest) join(p *lookupPass, f *cacheFill) step {
	p.fill = f
	v.status = cacheStatus{fwd: cmp.Or(v.status.fwd, uriMiss), collapsed: true}
	outcome.TraceOf(v.req.Context()).Join(f.trace)
	return stepWait
}

// awaitFill waits for the result of the fill, or for as long as the request has an alternative.
func (v *viewerRequest) awaitFill(p *lookupPass) step {
	wait, isRetry := p.fill.race.waits.begin(clientIDOf(v.req), 0, p.now)
	defer p.fill.race.waits.end(wait, false)
	if isRetry && p.fill.first == nil {
		v.startSecond(p)
	}
	f := p.fill
	if !v.isWarming() {
		f.demand.Promote()
	}
	var timeout <-chan time.Time
	if p.canServeStale {
		timeout = time.After(staleWait)
	} else if !p.hasStartedFill && p.request != nil && p.request.awaitsOthers {
		timeout = time.After(maxColdWait)
	}
	var end fillWaitResult
	p.private, end = v.waitForFill(f, p.hasStartedFill, timeout)
	p.now = time.Now()
	switch end {
	case viewerLeft:
		panic(http.ErrAbortHandler)
	case waitTimedOut:
		return v.stopWaiting(p)
	case fillSuperseded:
		return stepLookup
	}
	if f.hasLost() {
		p.hasStartedFill = false
		return v.join(p, f.first)
	}
	if p.object != nil && f.result.denial != sharing.NotDenied {
		v.c.verdicts.Revoke(p.meta.viewerAt(v.addr()))
	}
	if v.isFromPeer() && f.result.status >= http.StatusBadRequest && p.private == nil {
		v.attempts.Report(v.w.Header())
	}
	if p.request == nil {
		return v.usePublicFill(p)
	}
	return stepDenial
}

// leads reports whether the request has started f, possibly before its latest lookup.
func (v *viewerRequest) leads(f *cacheFill) bool { return f.attempts == &v.attempts }

// stopWaiting continues a request whose fill has taken too long.
func (v *viewerRequest) stopWaiting(p *lookupPass) step {
	if !p.canServeStale { // see maxColdWait
		v.hasAwaitedProbe = true
		return stepLookup
	}
	v.hasWaited = true
	if !p.meta.Class.IsLive() { // canStandIn may no longer hold
		v.c.noteSilence()
		return stepLookup
	}
	return v.useStale()
}

// servedAt returns when the origin last served the file of m, which may be nil.
func servedAt(m *objectMetadata) time.Time {
	if m == nil || m.Status != http.StatusOK {
		return time.Time{}
	}
	return m.Answered
}

// useResult continues with the result of a finished fill, as it is.
func (v *viewerRequest) useResult(p *lookupPass) step {
	switch r := &p.fill.result; r.outcome {
	case outcomeRetry:
		return stepLookup
	case outcomeFailed:
		return v.fail(r.err)
	case outcomePrivate, outcomeBypass:
		return v.useUnshared(p)
	}
	a, o := p.request, p.fill.result.object
	isSatisfied := a.isSatisfiedBy(o, v.req.Header) // otherwise it is a different variant
	switch m := o.meta.Load(); {
	case !isSatisfied && p.fill.request.AddedHeaders() > a.AddedHeaders(): // this viewer may have those headers too
		return stepLookup
	case !isSatisfied, v.c.isForOtherQuery(a.Key, m):
		return v.forward(v.status.fwd, nil)
	case m.isOutdatedFor(&v.byteRange):
		return stepLookup
	}
	return v.useObject(p)
}

// useObject chooses the object of the finished fill for the response.
func (v *viewerRequest) useObject(p *lookupPass) step {
	r := &p.fill.result
	p.object, p.meta = r.object, r.object.meta.Load()
	if v.leads(p.fill) {
		v.cookies = r.cookies
	}
	v.status.setFillResult(r, p.meta)
	return stepJudge
}

// useUnshared is useResult for a fill whose response is at most for its leader.
func (v *viewerRequest) useUnshared(p *lookupPass) step {
	f := p.fill
	switch {
	case p.private != nil && !v.isWrongRange(f, p.private):
		defer closeBody(p.private) // the fill waits for this
		if next := v.judgeUnstored(&v.q, f, p.private); next != stepRespond {
			return next
		}
		v.isGranted = v.claim == nil && f.request.HasGrant(false)
		v.isRefusedToEdge = f.request.IsRepeat() || f.request.MayBeGranted()
		return v.servePrivate(p.private)
	case p.private != nil:
		closeBody(p.private)
	// The origin is failing. Proxying each waiting viewer separately would add to its load.
	case f.result.isFailure && !p.request.HasUnknown && !f.request.NamesViewer:
		if f.result.isOver {
			v.w.Header().Set(stream.EventOverHeader, "1")
		}
		return v.fail(&proxy.Refusal{
			Reason: proxy.OriginBad, Err: fmt.Errorf("origin returned status %d", f.result.status),
			RetryAfter: max(f.result.retryAfter, time.Second),
		})
	}
	return v.forward(v.status.fwd, nil)
}

// servePrivate sends an uncacheable origin response to the viewer whose request started the fill.
func (v *viewerRequest) servePrivate(res *http.Response) step {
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
	return v.forward(v.status.fwd, res)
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
	fillSuperseded // a second fill has won
)

// waitForFill blocks until the fill finishes, the viewer disconnects or timeout fires. It returns a response only to
// the fill's leader, and only if that response cannot be shared.
func (v *viewerRequest) waitForFill(
	f *cacheFill, first bool, timeout <-chan time.Time,
) (res *http.Response, end fillWaitResult) {
	f.waiters.Add(1)
	defer f.waiters.Add(-1)
	private, interim := f.private, f.interim
	if !first {
		private, interim = nil, nil
	} else {
		defer close(f.leaderGone)
	}
	done, superseded := f.done, f.race.superseded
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
		case <-superseded:
			if !v.awaitsFirst(f) {
				return nil, fillSuperseded
			}
			superseded = nil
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
func (v *viewerRequest) fillRequest() (a *fillRequest) {
	if v.document != notDocument {
		a = v.documentRequest()
	} else {
		a = v.mediaRequest()
	}
	if sharing.IsForHTTPS(v.req.Header) {
		a.Header = maps.Clone(a.Header) // that of a claim is shared
		sharing.SetScheme(a.Header, true)
	}
	return a
}

// ownRequest returns a with all that the viewer has sent.
func (v *viewerRequest) ownRequest(a fillRequest) *fillRequest {
	a.sharedQuery = a.Key.Query
	a.MakeOwn(v.req, v.c.edgeFor(v.req))
	return &a
}

func (v *viewerRequest) mediaRequest() *fillRequest {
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
func (v *viewerRequest) fail(err error) step {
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
	return stepDone
}

func (v *viewerRequest) addr() netip.Addr { return proxy.ViewerFrom(v.req.Context()).Addr.Addr() }

// isFromPeer reports whether the client is another edge.
func (v *viewerRequest) isFromPeer() bool { return proxy.ViewerFrom(v.req.Context()).Peer }

func (v *viewerRequest) respondError(code int, text string) step {
	v.extendDeadline()
	v.ticket.Failed()
	v.setErrorCORS()
	v.w.Header()["Cache-Status"] = v.status.append(nil, v.c.id)
	http.Error(v.w, text, code)
	return stepDone
}

// ServeRTSP implements proxy.Handler by passing the connection to the next mode.
func (c *Cache) ServeRTSP(ctx context.Context, rc *proxy.RTSPConn) { c.env.Next.ServeRTSP(ctx, rc) }
