package cache

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"weir/cache/internal/cors"
	"weir/cache/internal/originbody"
	"weir/cache/internal/rules"
	"weir/cache/internal/store"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

// respond serves the request from o, which may still be filling. The lookup is repeated if o becomes unusable before
// anything is written.
func (v *viewerRequest) respond(o *object, m *objectMetadata, now time.Time) step {
	if v.placements != nil {
		v.w.Header().Set(proxy.PlacementHeader, v.placements.PlacementOf(v.req))
	}
	if m.IsOwnMedia && v.isFromPeer() {
		v.w.Header().Set(proxy.OwnMediaHeader, "1")
	}
	if v.claim != nil && !v.admit(m) {
		return stepDone
	}
	if v.status.stale && !v.mayContinue(m, now) {
		v.status = cacheStatus{fwd: "stale"}
		return v.fail(&proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second})
	}
	v.c.noteAccepted(o, m, v.addr(), now)
	if v.c.hasMediaRules(m.Class) {
		v.grant = v.grantFor(m.Status, m.CORSBySite, m.CORSSite)
	}
	v.c.touch(o, m, now)
	if o.IsUnloaded() && o.IsInvalid() { // unloaded since the lookup
		return stepLookup
	}
	if v.c.isRejectedAsFrozen(m, now) {
		return v.respondError(http.StatusNotFound, "Live Playlist Has Stopped Advancing")
	}
	var b responseBodyPlan
	if m = v.selectBody(&b, o, m); m == nil {
		return stepDone
	}
	if b.isGzip {
		b.setGzipped(o.Gzipped(v.c.background.ctx))
	}
	if b.gzipped != nil {
		defer b.gzipped.Unpin()
	}
	if b.code == m.Status {
		b.ranges = []rules.ByteRange{{To: m.Size}}
	}
	if v.req.Method == http.MethodHead || len(b.ranges) == 0 || b.length == 0 {
		v.extendDeadline()
		v.setHeader(m, &b, now)
		v.w.WriteHeader(b.code)
		return stepDone
	}
	if b.gzipped != nil {
		return v.sendGzipped(m, &b, now)
	}
	if v.isOnlyIfCached() && slices.ContainsFunc(b.ranges, func(s rules.ByteRange) bool {
		return o.HasGap(s.From, s.To)
	}) {
		return v.respondError(http.StatusGatewayTimeout, "Not Cached")
	}
	if v.wouldSliceOwnLink(&b, m) && !v.isOnlyIfCached() {
		return v.forward("partial", nil)
	}
	return v.send(m, &b, now)
}

// isOnlyIfCached reports whether the request has Cache-Control: only-if-cached.
func (v *viewerRequest) isOnlyIfCached() bool {
	return v.req.Header["Cache-Control"] != nil && rules.DirectivesOf(v.req.Header).OnlyIfCached
}

// selectBody sets b to the plan for the request, and returns the metadata on which that is based. It waits for the
// requested bytes of a growing object. It returns nil if it has handled the request itself.
func (v *viewerRequest) selectBody(b *responseBodyPlan, o *object, m *objectMetadata) *objectMetadata {
	if m.isSuccess() {
		m = o.meta.Load() // the size may be known by now
	}
	v.c.planBody(b, m, v.req.Method, v.req.Header)
	if b.awaited > 0 {
		if err := o.Await(v.req.Context(), b.awaited); err != nil {
			v.fail(err)
			return nil
		}
		m = o.meta.Load()
		v.c.planBody(b, m, v.req.Method, v.req.Header)
	}
	failsPrecondition := m.isSuccess() && b.code == http.StatusPreconditionFailed
	if failsPrecondition && v.status.hit && !v.isOnlyIfCached() { // the origin may have a newer version
		v.forward("request", nil)
		return nil
	}
	b.o = o
	return m
}

// touch records an access to o.
func (c *Cache) touch(o *object, m *objectMetadata, now time.Time) {
	if o.Touch(now) {
		c.onAccess(o, m, now)
	}
}

// setCommonHeader sets the headers that are the same in every response from an object.
func (c *Cache) setCommonHeader(h http.Header, m *objectMetadata) {
	maps.Copy(h, m.Header)
	if m.Header["Content-Type"] == nil {
		h["Content-Type"] = nil // keeps net/http from sniffing a type
	}
	if m.isGzipSize() && c.canGzip(m) {
		rules.AddVaryAcceptEncoding(h)
	}
}

// setHeader sets the response headers and counts the hit or miss. Call it once per response.
func (v *viewerRequest) setHeader(m *objectMetadata, b *responseBodyPlan, now time.Time) {
	v.c.metrics.countResponse(v.ticket, &v.status, m.Status)
	if b.code >= http.StatusBadRequest {
		v.Failed()
	}
	h := v.w.Header()
	v.c.setCommonHeader(h, m)
	if v.cookies != nil {
		h["Set-Cookie"] = v.cookies
	}
	if v.c.hasMediaRules(m.Class) {
		cors.SetHeaders(h, v.grant, m.CORSBySite)
	}
	age := m.age(now)
	values := [4]string{strconv.FormatInt(int64(age/time.Second), 10)}
	h["Age"] = values[0:1:1]
	v.setCachingHeaders(h, v.c.decisionOn(m, v.req.URL.RawQuery, &v.options))
	v.status.setLifetimes(m, now)
	h["Cache-Status"] = v.status.append(m.Header["Cache-Status"], v.c.id)
	if b.length >= 0 && b.code != http.StatusNotModified {
		values[1] = strconv.FormatInt(b.length, 10)
		h["Content-Length"] = values[1:2:2]
	}
	if m.ContentRange != "" && !v.isFromPeer() {
		// Chromium would request the next range with If-Range, and get the whole file because it has grown.
		rules.WeakenETag(h)
	}
	if b.contentRange != "" {
		values[2] = b.contentRange
		h["Content-Range"] = values[2:3:3]
	}
	b.adjustHeader(h, m)
}

// send writes the header and the body. It waits for the first body bytes before it writes the header, so that an
// immediate failure can still get an error status.
func (v *viewerRequest) send(m *objectMetadata, b *responseBodyPlan, now time.Time) step {
	out := bodyWriter{viewerRequest: v, object: b.o}
	for i := range b.ranges {
		started, err := out.sendSpan(m, b, i, now)
		if !started {
			return v.handleReadError(err)
		}
		if err != nil {
			v.c.metrics.aborted.inc()
			panic(http.ErrAbortHandler) // a truncated response must not look complete
		}
	}
	if b.multipart != nil {
		out.extendDeadline()
		out.writeString(b.multipart.Tail)
	}
	v.c.prefetchAfterRange(b.o, m, b.contentRange)
	return stepDone
}

// sendSpan writes span i of b, preceded by the response header if it is the first. started is false if it failed
// before the header was written.
func (w *bodyWriter) sendSpan(m *objectMetadata, b *responseBodyPlan, i int, now time.Time) (started bool, err error) {
	s := b.ranges[i]
	r := b.o.NewReader(s.From, s.To)
	defer r.Close()
	r.IsWarming = w.isWarming()
	r.Fetch = w.sliceFetcher(b.o, m, s)
	if i == 0 && b.code < http.StatusBadRequest { // the splitter may hold an error back, and then wait for a stream
		trace := outcome.TraceOf(w.req.Context())
		trace.AwaitBody(now)
		if fill := b.o.fillTrace.Load(); fill != nil {
			trace.JoinBody(fill)
		}
	}
	w.end = s.To
	var p store.ReadResult
	defer func() { p.Close() }()
	if i == 0 {
		if p, err = w.read(r); err != nil {
			return false, err
		}
		w.extendDeadline()
		w.growing = r.Follows
		w.status.updateFromReader(r, r.HasGap(s.To))
		w.setHeader(m, b, now)
		w.w.WriteHeader(b.code)
	}
	if m.Sliced {
		b.o.responses.Add(1)
		defer b.o.responses.Add(-1)
	}
	if b.multipart != nil {
		w.extendDeadline()
		w.writeString(b.multipart.Heads[i])
	}
	if i > 0 {
		p, err = w.next(r)
		w.extendDeadline()
	}
	return true, w.copy(r, &p, err)
}

// handleReadError handles a failure to read the first bytes of an object. The store has already dropped an object
// that has changed, or that cannot be completed.
func (v *viewerRequest) handleReadError(err error) step {
	if v.req.Context().Err() != nil {
		panic(http.ErrAbortHandler)
	}
	if errors.Is(err, store.ErrNoMemory) || errors.Is(err, originbody.ErrNoSlice) {
		return v.forward("partial", nil)
	}
	_, isOtherVersion := errors.AsType[*originbody.OtherVersionError](err)
	if isOtherVersion || err == store.ErrGone || err == store.ErrChanged || err == store.ErrAbandoned {
		return stepLookup
	}
	if _, ok := errors.AsType[*proxy.Refusal](err); !ok {
		err = &proxy.Refusal{Reason: proxy.OriginBad, Err: err} // the origin was reachable, but its response was bad
	}
	return v.fail(err)
}
