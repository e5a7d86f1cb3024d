package cache

import (
	"context"
	"net/http"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

// Nearly every blocking reload of LL-HLS joins a running fill, which then stores a file for all. Such a viewer needs no
// fillRequest of its own. It builds one only if the fill ends otherwise, and then continues like any other.

// publicFill returns the running fill that a viewer without Authorization would join, or nil if that depends on more
// of the viewer's headers. The lookup q must have found no object.
func (c *Cache) publicFill(q *lookupRequest, now time.Time) *cacheFill {
	f := c.store.table.findFill(q.key.ID, now, func(f *cacheFill) bool { return f.request.IsForAnyMediaViewer() })
	if f == nil || !c.sharing.SendsNoHeaders(q.key, q.path) {
		return nil
	}
	return f
}

// canJoinPublicFill reports whether the request could share a publicFill.
func (v *viewerRequest) canJoinPublicFill(p *lookupPass) bool {
	isPlain := v.claim == nil && v.document == notDocument && v.key == v.sharedKey && !v.byteRange.IsValid()
	isAnonymous := v.req.Header["Authorization"] == nil && !v.isFromPeer()
	return p.object == nil && isPlain && isAnonymous && v.attempts.Left() > 1
}

// publicObject returns the object of a finished publicFill if every viewer that has joined it gets that, or else nil.
func (f *cacheFill) publicObject() *object {
	r := &f.result
	isDenied := r.denial != sharing.NotDenied || r.needsQuery || r.isForLeader
	if r.outcome != outcomeStored || r.status != http.StatusOK || isDenied || len(r.object.meta.Load().Vary) > 0 {
		return nil
	}
	return r.object
}

// usePublicFill continues a request that has no fillRequest, after its fill has finished.
func (v *viewerRequest) usePublicFill(p *lookupPass) step {
	if p.fill.publicObject() != nil {
		return v.useObject(p)
	}
	p.request = v.fillRequest()
	if p.request.AddedHeaders() > 0 { // the fill has shown that the origin requires them
		return stepLookup
	}
	return stepDenial
}

// maxFastWait is for how long after its start a fill is awaited on the fast path. ServeHTTP then takes the wait over,
// since it notices disconnects, and raises the alerts on stalls, which begin at 2 s.
const maxFastWait = 1500 * time.Millisecond

// fillToAwait returns the fill that a request on the fast path may wait for, or nil. It must be that of a manifest,
// which is stored whole before the fill finishes; viewers read other files while they arrive.
func (c *Cache) fillToAwait(q *lookupRequest, f *lookupResult, now time.Time) *cacheFill {
	p := q.fast
	canWait := p.CanDefer && !p.MayBeStream
	isPlain := canWait && !p.Head && p.Viewer.Authorization == "" && q.directives == noDirectives
	if f.object != nil || !isPlain || q.options.isBypassed || !c.isManifest(media.ClassOfPath(q.path)) {
		return nil
	}
	fill := c.publicFill(q, now)
	if fill == nil || proxy.IsClosed(fill.overdue()) {
		return nil
	}
	needsFullKey := q.query != q.key.Query && c.sharing.NeedsQuery(q.key, q.path, now)
	if needsFullKey || c.sharing.IsPrivate(q.key, q.path) || c.sharing.IsForOneViewer(q.key, q.path) {
		return nil
	}
	return fill
}

// overdue returns a channel that is closed when the fill has run for maxFastWait. All viewers share its timer.
func (f *cacheFill) overdue() <-chan struct{} {
	f.overdueOnce.Do(func() {
		f.overdueSignal = make(chan struct{})
		time.AfterFunc(maxFastWait-time.Since(f.began), func() { close(f.overdueSignal) })
	})
	return f.overdueSignal
}

// join makes h wait for a fill. It reports whether admission control has accepted the viewer.
func (h *fastPathResponse) join(q *lookupRequest, f *cacheFill) bool {
	if !h.admit(q.fast, true) {
		return false
	}
	f.demand.Promote()
	h.waitWith(h.await, q)
	h.joined.fill = f
	return true
}

// waitWith sets the Wait callback, and keeps a copy of the request for it.
func (h *fastPathResponse) waitWith(wait func(context.Context), q *lookupRequest) {
	h.joined = fastPathJoin{lookup: *q, request: *q.fast}
	h.joined.lookup.fast = &h.joined.request
	h.Wait = wait
}

// A fastPathJoin is a request on the fast path that waits for a fill or for the disk.
type fastPathJoin struct {
	fill    *cacheFill // nil for the disk
	lookup  lookupRequest
	request proxy.FastRequest
}

// wait is the Wait callback of the proxy.FastResponse.
func (h *fastPathResponse) wait(ctx context.Context) {
	f, q := h.joined.fill, &h.joined.lookup
	since := time.Now()
	outcome.TraceOf(ctx).Join(f.trace)
	select {
	case <-f.done:
		if h.serveFilled(q, f) {
			return
		}
	case <-f.overdue():
	case <-ctx.Done():
		return
	}
	deferred := &fillOfKey{q.key, f, since}
	h.Deferred = func(ctx context.Context) context.Context {
		return context.WithValue(ctx, deferredFillKey{}, deferred)
	}
}

// serveFilled sets the response from a finished fill as from a hit, and reports whether that was possible.
func (h *fastPathResponse) serveFilled(q *lookupRequest, fill *cacheFill) bool {
	c := h.cache
	o := fill.publicObject()
	now := time.Now()
	if o == nil {
		return false
	}
	f := lookupResult{object: o, meta: o.meta.Load(), usability: rules.Usable}
	h.status = cacheStatus{fwd: uriMiss, collapsed: true}
	h.status.setFillResult(&fill.result, f.meta)
	if hasPathHeader(f.meta.Header) || c.isWithheldFrom(q, f.meta) || !h.prepareHit(q, &f, now) {
		return false
	}
	h.count(q, now)
	return true
}

// hasPathHeader reports whether the front may have to adapt a header to the viewer's URL, which it cannot after a wait.
func hasPathHeader(h http.Header) bool {
	return h["Set-Cookie"] != nil || h["Location"] != nil || h["Content-Location"] != nil
}

type deferredFillKey struct{}

type fillOfKey struct {
	key   keys.Key
	fill  *cacheFill
	since time.Time
}

// deferredFill returns the fill that the request for k has joined on the fast path, or nil, and when it has.
func deferredFill(ctx context.Context, k keys.Key) (*cacheFill, time.Time) {
	if joined, ok := ctx.Value(deferredFillKey{}).(*fillOfKey); ok && joined.key == k {
		return joined.fill, joined.since
	}
	return nil, time.Time{}
}
