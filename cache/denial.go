package cache

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy"
)

// This file takes a viewer through the steps of package sharing when the origin denies a fill.

// repeatWhileDenied repeats a denied fill with more of its leader's headers, and records the last response.
func (f *cacheFill) repeatWhileDenied(ctx context.Context, res *http.Response) (*http.Response, error) {
	if f.request.IsChecked() {
		f.noteVerdict(res)
		return res, nil
	}
	f.noteRefusal(res)
	if f.request.IsMadeOwn {
		f.noteOwnResponse(res)
		return res, nil
	}
	c := f.c
	for {
		next := c.sharing.Repeat(&f.request.Request, res, f.attempts)
		if next == nil {
			break
		}
		res.Body.Close() //nolint:errcheck // the body is not needed
		a := *f.request
		a.Request = *next
		c.store.table.update(a.Key.ID, func(*tableEntry) { f.request = &a }) // joinFill reads it under that lock
		var err error
		if res, err = f.send(ctx); err != nil {
			return nil, err
		}
	}
	a := f.request
	if a.IsDocument {
		f.result.denial = sharing.DenialOf(a.Class, res.StatusCode, res.Header)
		return res, nil
	}
	f.result.denial = c.sharing.DenialOf(a.Key, a.Path, res.StatusCode, res.Header)
	f.result.isForLeader = a.MayOpenSession() && f.result.denial != sharing.NotDenied
	f.learn(res)
	return res, nil
}

// learn records what the last response to a fill shows about the needs of the origin.
func (f *cacheFill) learn(res *http.Response) {
	c, a := f.c, f.request
	f.result.needsQuery = c.sharing.Learn(&a.Request, res)
	c.sharing.LearnForManifests(&a.Request, res, func() bool { return c.live.ManifestOf(a.Key.Stream()) != nil })
}

// checkSelfReference finds out whether the response is a multivariant playlist that lists its own key, as Restreamer's
// does to hand out a session ID. The hint outlasts uncacheableTTL, during which no fill would notice that again.
func (t *fillResponse) checkSelfReference(m *objectMetadata) {
	k := t.request.SharedKey
	isSelf := func(v keys.RequestTarget) bool {
		return t.c.keys.From(k.Host(), v.Path, v.Query).Stream() == k.Stream()
	}
	if t.playlist != nil && !t.request.HasFullKey && slices.ContainsFunc(t.playlist.Variants, isSelf) {
		t.result.needsQuery, m.NeedsQuery = true, true
		t.c.sharing.RequireQuery(k)
	}
}

// fullKeyOf returns the key of a request with its ignored parameters.
func (c *Cache) fullKeyOf(req *http.Request) keys.Key {
	config := c.keys
	config.Ignore = nil
	return config.Of(req)
}

// canAddQuery reports whether the viewer has sent parameters that v.key leaves out.
func (v *viewerRequest) canAddQuery() bool { return v.key.Query != v.req.URL.RawQuery }

// addQuery makes further lookups and origin requests use the viewer's full key.
func (v *viewerRequest) addQuery() { v.key = v.c.fullKeyOf(v.req) }

// shouldAddQuery reports whether the viewer needs its full key. f is the result of the lookup q with the shared key.
func (v *viewerRequest) shouldAddQuery(q *lookupRequest, f *lookupResult, now time.Time) bool {
	switch {
	case !v.canAddQuery():
		return false
	case f.isServable() && !f.meta.NeedsQuery && f.denial == sharing.NotDenied:
		return false
	case f.object != nil && f.meta.NeedsQuery && (f.isServable() || f.meta.Status == http.StatusOK):
		return true // the 200 points to itself, which its revalidation would not show
	}
	return v.c.sharing.NeedsQuery(v.key, q.path, now)
}

// denialOf returns whether a cached response may deny access.
func (c *Cache) denialOf(k keys.Key, m *objectMetadata) sharing.Denial {
	if m.Status == http.StatusOK && !sharing.IsHTML(m.Header) || m.isPersonal() {
		return sharing.NotDenied
	}
	return c.sharing.DenialOf(k, keys.PathOf(m.Path), m.Status, m.Header)
}

// canShareDenial reports whether the result of the lookup q, which may deny access, applies to its viewer. The fast
// path cannot see what the viewer has that the origin might accept.
func (c *Cache) canShareDenial(q *lookupRequest, f *lookupResult) bool {
	if q.req == nil {
		return f.denial == sharing.MaybeDenied && c.sharing.IsPublic(q.key, q.path)
	}
	a := c.newFillRequest(q.req)
	a.Key = q.key
	if f.denial == sharing.MaybeDenied { // the viewer may still probe
		return c.sharing.Applies(&a.Request, f.meta.Vary)
	}
	hasUntriedQuery := a.CanAddQuery() && !f.meta.NeedsQuery
	return !hasUntriedQuery && !a.HasUntriedHeaders(f.meta.Status, f.meta.Vary) && a.CanValidate(f.meta.Vary, false)
}

// probe proxies the viewer's own request if that may show whether a response with the given status denies access. sent
// names the headers that its fill has had. While another viewer probes, it waits for that. It returns stepRespond
// if the response is shared, and otherwise closes res, which may be nil.
func (v *viewerRequest) probe(status int, sent []string, res *http.Response) step {
	if v.attempts.Left() == 0 || !v.canAddQuery() && v.c.live.IsNextSegment(v.key.Stream()) {
		return stepRespond
	}
	a := v.fillRequest()
	end, wait := v.c.sharing.Probe(&a.Request, status, sent)
	switch {
	case end != nil:
		defer end()
		closeBody(res)
		v.endProbe = end
		return v.forwardOwn(a)
	case wait == nil || v.hasAwaitedProbe || proxy.IsClosed(wait):
		return stepRespond
	}
	closeBody(res)
	v.awaitProbe(wait)
	return stepLookup
}

func (v *viewerRequest) awaitProbe(done <-chan struct{}) {
	v.hasAwaitedProbe = true
	if !proxy.Wait(v.req.Context(), done) {
		panic(http.ErrAbortHandler)
	}
}

// forwardOwn proxies the viewer's own request, which the origin may answer better than the fill request a.
func (v *viewerRequest) forwardOwn(a *fillRequest) step {
	v.own = a
	return v.forward(cmp.Or(v.status.fwd, "bypass"), nil)
}

// learnFromOwn records the response to an uncached request, and lets the viewers that wait for it continue.
func (v *viewerRequest) learnFromOwn(res *http.Response) {
	a := v.own
	if v.hasLedFailure && a.IsAccepted(res) {
		v.c.sharing.RecordNeedsOwn(&a.Request)
	}
	isProbeServed := a != nil && v.c.sharing.LearnFromOwn(&a.Request, res)
	if isProbeServed && a.Class.IsManifest() && v.attempts.Left() > 1 {
		// Its segments need the headers that a fill finds. A denial by redirect has marked the key.
		v.c.store.table.update(a.Key.ID, func(e *tableEntry) { e.uncacheableUntil = time.Time{} })
		q := lookupRequest{key: v.key, query: v.req.URL.RawQuery, req: v.req, directives: noDirectives}
		o, m, _ := v.c.find(&q, time.Now())
		if f, isLeader := v.c.joinFill(a, v.req.Header, o, m, nil, &v.attempts); f != nil {
			private, _ := v.waitForFill(f, isLeader, nil)
			closeBody(private)
		}
	}
	if v.endProbe != nil {
		v.endProbe()
	}
}

// followDenial takes the viewer's next step if the fill that it has led or joined has been denied, and otherwise
// continues with the fill's result.
func (v *viewerRequest) followDenial(p *lookupPass) step {
	f, a := p.fill, p.request
	r := &f.result
	switch {
	case v.claim != nil:
		return v.followChecked(p)
	case v.document != notDocument:
		return v.followDocument(p)
	case f.hasOwnRange && r.status == http.StatusPartialContent && a.Client == f.request.Client:
		return v.useResult(p)
	case f.request.IsMadeOwn && v.leads(f):
		return v.useResult(p)
	case r.isForLeader && !v.leads(f), f.request.IsMadeOwn && sharing.IsDropped(r.err):
		return stepLookup
	case v.mayHideRefusal(f, a):
		closeBody(p.private)
		v.hasLedFailure = v.leads(f)
		return v.forwardOwn(a)
	case r.needsQuery && v.canAddQuery():
		closeBody(p.private)
		v.addQuery()
		return stepLookup
	case r.denial == sharing.NotDenied, r.isFailure, r.outcome != outcomeStored && r.outcome != outcomePrivate:
		return v.useResult(p)
	case r.denial == sharing.MaybeDenied:
		return v.followAmbiguous(p)
	}
	return v.followRefusal(p)
}

// followAmbiguous is followDenial for a response that may or may not deny access.
func (v *viewerRequest) followAmbiguous(p *lookupPass) step {
	sent := p.fill.request.VaryHeaders(nil, nil)
	if !v.c.sharing.Applies(&v.fillRequest().Request, sent) { // more is known than when the fill began
		closeBody(p.private)
		return stepLookup
	}
	if next := v.probe(p.fill.result.status, sent, p.private); next != stepRespond {
		return next
	}
	return v.useResult(p)
}

// followRefusal is followDenial for a response that denies access.
func (v *viewerRequest) followRefusal(p *lookupPass) step {
	f, a := p.fill, p.request
	if !v.leads(f) && a.DiffersFrom(&f.request.Request) {
		return stepLookup
	}
	sent := f.request.VaryHeaders(nil, nil)
	isShared := f.result.outcome == outcomeStored && !a.HasUntriedHeaders(f.result.status, sent)
	if !isShared || len(sent) > 0 {
		v.c.sharing.RecordRefusal(&a.Request)
	}
	isOwn := p.private != nil && f.request.IsOwn()
	if isShared || isOwn || v.attempts.Left() == 0 {
		return v.useResult(p)
	}
	closeBody(p.private)
	return v.forwardOwn(a)
}

func (m *objectMetadata) isFailure() bool {
	return m.Status >= http.StatusInternalServerError || m.Status == http.StatusTooManyRequests
}

// mayHideRefusal reports whether the fill f has failed where the viewer's own request may succeed.
func (v *viewerRequest) mayHideRefusal(f *cacheFill, a *fillRequest) bool {
	r := &f.result
	if hasFailed := r.isFailure || sharing.IsDropped(r.err); !hasFailed || r.outcome == outcomeStale {
		return false
	}
	followsDenial := f.request.AddedHeaders() > a.AddedHeaders()
	return followsDenial && v.attempts.Left() > 0 || v.mayNeedOwn(a, r.status)
}

func (v *viewerRequest) mayNeedOwn(a *fillRequest, status int) bool {
	return v.attempts.Left() > 0 && v.c.sharing.MayNeedOwn(&a.Request, status)
}

// closeBody frees the connection of res, which may be nil, before the next request.
func closeBody(res *http.Response) {
	if res != nil {
		res.Body.Close() //nolint:errcheck // the response is discarded
	}
}
