package cache

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"weir/cache/media"
	"weir/cache/rules"
	"weir/proxy"
)

// A viewerRequest is one request of a viewer, and the way to its answer.
type viewerRequest struct {
	c      *Cache
	w      http.ResponseWriter
	req    *http.Request
	ticket proxy.Ticket
	status cacheStatus // for Cache-Status
}

// looks bounds how often one request looks things up anew, because what it found
// was replaced or did not match meanwhile.
const maxLookups = 6

// ServeHTTP implements http.Handler.
func (c *Cache) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if isUpgrade(req) {
		c.env.Next.ServeHTTP(w, req)
		return
	}
	ticket, refused := proxy.AdmitHTTP(c.env.Gate, w, req)
	if refused != nil {
		return
	}
	defer ticket.Close()
	v := viewerRequest{c: c, w: w, req: req, ticket: ticket}
	switch {
	case req.Method == http.MethodGet || req.Method == http.MethodHead:
		v.serveGet()
	case req.Method == http.MethodOptions && v.c.hasMediaRules(media.ClassOfPath(v.req.URL.Path)) && media.Preflight(v.w, v.req.Header):
		v.extendDeadline()
	default:
		v.forward("method", nil)
	}
}

// upgrades reports whether a request is for another protocol. An Upgrade that
// Connection does not name is none (RFC 9110 §7.8), and goes no further.
func isUpgrade(req *http.Request) bool {
	if req.Header["Upgrade"] == nil || req.Method != http.MethodGet {
		return false
	}
	for option := range rules.Members(req.Header["Connection"]) {
		if strings.EqualFold(option, "upgrade") {
			return true
		}
	}
	return false
}

// get answers from what is stored, or with what a fill brings. The decision table is in look.
func (v *viewerRequest) serveGet() {
	c, h := v.c, v.req.Header
	q := lookupRequest{key: c.keys.Of(v.req), path: v.req.URL.Path, directives: noDirectives, req: v.req}
	if h["Cache-Control"] != nil || h["Pragma"] != nil {
		q.directives = rules.DirectivesOf(h)
	}
	if h["Via"] != nil && (v.rejectLoop() || v.rejectIfNotOwner()) { // whoever asks for another signs there
		return
	}
	for range maxLookups {
		if v.tryServe(&q) {
			return
		}
	}
	v.forward("miss", nil)
}

// look answers by what is stored at this moment. It is false if that has changed meanwhile.
func (v *viewerRequest) tryServe(q *lookupRequest) (served bool) {
	c, now := v.c, time.Now()
	f := c.lookup(q, now)
	o, m, d := f.object, f.meta, q.directives
	if o == nil && c.store.tiers.Disk != nil && c.store.tiers.Disk.AwaitScan(v.req.Context()) {
		return false
	}
	if o != nil && c.isOngoingBroadcast(o, m, now) {
		o.Invalidate() // it is for those who listen already; whoever comes now begins anew
		return false
	}
	switch {
	case f.usability == rules.StaleWhileRevalidate && m.Class.IsLive() && c.hasMediaRules(m.Class) && !d.OnlyIfCached:
		return v.serveMiss(o, m, "stale", time.After(livePlaylistWait))
	case f.usability != rules.MustValidate:
		return v.serveHit(o, m, f.usability, now)
	case d.OnlyIfCached:
		v.respondError(http.StatusGatewayTimeout, "Not Stored")
		return true
	}
	why := forwardReason(o, m, c.store.table.variants(q.key.ID))
	if reason := v.bypassReason(o, d, f.uncacheableUntil.After(now), why); reason != "" {
		v.forward(reason, nil)
		return true
	}
	return v.serveMiss(o, m, why, nil)
}

// hit answers with an object that may be used at once. It is false if it has gone.
func (v *viewerRequest) serveHit(o *object, m *meta, use rules.Usability, now time.Time) (served bool) {
	if use == rules.StaleWhileRevalidate {
		v.c.revalidateAsync(v.req, o, m)
	}
	v.status = cacheStatus{hit: true, stale: use == rules.StaleWhileRevalidate}
	if v.respond(o, m, now) {
		return true
	}
	v.status = cacheStatus{}
	return false
}

// mustPass is why a request that nothing stored answers goes on by itself: RFC
// 9211's word for it, "" for no reason. why is the word for what was found.
func (v *viewerRequest) bypassReason(o *object, d rules.Directives, uncacheableUntil bool, why string) string {
	switch {
	case d.NoStore:
		return "request"
	case uncacheableUntil:
		return "bypass"
	case v.req.Method == http.MethodHead && (o == nil || !o.meta.Load().Sliced):
		return why // the whole body would be too much for what is asked
	case v.req.ContentLength != 0: // it may mean something to the origin
		return "request"
	case o != nil && v.isRefetchTooLarge(o.meta.Load(), d):
		return "request"
	}
	return ""
}

// bearable is how long a viewer of a live playlist waits for the newest one, before an older
// one has to do.
const livePlaylistWait = time.Second

// awaitFill waits for a fill; why is RFC 9211's word for what was found, which will do once
// late has come (nil: never). answered is false if the request has to look again.
func (v *viewerRequest) serveMiss(o *object, m *meta, why string, timeout <-chan time.Time) (served bool) {
	c := v.c
	a := c.newFillRequest(v.req)
	f, first := c.joinFill(a, v.req.Header, o, m, c.firstSlice(v.req, o, a), true)
	if f == nil {
		return false
	}
	v.status = cacheStatus{fwd: why, collapsed: !first}
	res, end := v.waitForFill(f, first, timeout)
	switch end {
	case viewerLeft:
		return true
	case waitTimedOut:
		v.status = cacheStatus{hit: true, stale: true}
		return v.respond(o, m, time.Now())
	}
	return v.respondFromFill(f, a, res)
}

// answerFrom answers with what has come of a fill; res is an answer for this viewer alone. It is false if
// the request has to look again.
func (v *viewerRequest) respondFromFill(f *fill, a *fillRequest, res *http.Response) (served bool) {
	switch f.result.outcome {
	case outcomePrivate, outcomeBypass:
		switch {
		case res != nil && !v.isWrongRange(f, res):
			v.servePrivate(res)
			return true
		case res != nil:
			res.Body.Close() //nolint:errcheck // its connection is not held for as long as the viewer's own answer
		case a.differsFromDenied(f):
			return false
		case f.result.status >= http.StatusInternalServerError && !a.viewer.hasUnknown: // the trouble is not one viewer's, and all who wait would add to it
			v.fail(&proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("it has said %d", f.result.status), RetryAfter: time.Second})
			return true
		}
		v.forward(v.status.fwd, nil)
	case outcomeRetry:
		return false
	case outcomeFailed:
		v.fail(f.result.err)
	case outcomeStored, outcomeValidated, outcomeStale:
		if !a.isSatisfiedBy(f.result.object, v.req.Header) { // not for them
			if len(f.request.viewer.extra) > len(a.viewer.extra) { // the origin wanted to know more, and they may have that
				return false
			}
			v.forward(v.status.fwd, nil)
			return true
		}
		v.status.fwdStatus, v.status.stored, v.status.stale = f.result.status, f.result.outcome == outcomeStored && !f.result.object.meta.Load().Verdict.Brief, f.result.outcome == outcomeStale
		return v.respond(f.result.object, f.result.object.meta.Load(), time.Now())
	}
	return true
}

// handOn gives the viewer an answer that is for them alone.
func (v *viewerRequest) servePrivate(res *http.Response) {
	defer res.Body.Close()                                                  //nolint:errcheck // the fill waits for it
	stop := context.AfterFunc(v.req.Context(), func() { res.Body.Close() }) //nolint:errcheck // the origin may be silent
	defer stop()
	v.forward(v.status.fwd, res)
}

// isAnothers reports whether an answer for this viewer alone is one to another question than
// theirs, which was about a range.
func (v *viewerRequest) isWrongRange(f *fill, res *http.Response) bool {
	switch {
	case v.req.Header["Range"] == nil:
		return false
	case res.StatusCode == http.StatusOK && f.slice == nil: // it was asked for all, since the viewer says who they are
		return acceptsRanges(res.Header) && v.req.Header.Get("Range") != "bytes=0-"
	case res.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return v.req.Header["If-Range"] != nil // the condition may ask for all of it
	case res.StatusCode == http.StatusBadRequest && f.slice == nil: // some origins serve nothing but ranges
		v.c.store.table.update(f.request.key.ID, func(e *tableEntry) { e.uncacheableUntil, e.noSliceUntil = time.Now().Add(uncacheableTTL), time.Time{} })
		return true
	}
	return false
}

// A waiting is how it has ended.
type waitResult uint8

const (
	fillDone waitResult = iota
	viewerLeft
	waitTimedOut
)

// await waits until a fill is settled, the viewer has gone, or it is late. Whoever was
// first may get an answer that is for them alone.
func (v *viewerRequest) waitForFill(f *fill, first bool, timeout <-chan time.Time) (res *http.Response, end waitResult) {
	private := f.private
	if !first {
		private = nil
	} else {
		defer close(f.leaderGone)
	}
	known := f.done
	for {
		select {
		case h := <-f.hints:
			v.sendEarlyHints(h)
		case res := <-private:
			return res, fillDone
		case <-known:
			if private == nil || f.result.outcome != outcomePrivate {
				return nil, fillDone
			}
			known = nil // the viewer is about to be handed an answer
		case <-timeout:
			return nil, waitTimedOut
		case <-v.req.Context().Done():
			return nil, viewerLeft
		}
	}
}

// hint passes on 103 Early Hints (RFC 8297).
func (v *viewerRequest) sendEarlyHints(hint http.Header) {
	if !v.req.ProtoAtLeast(1, 1) {
		return // RFC 9110 §15.2
	}
	h := v.w.Header()
	for name, values := range hint {
		h[name] = values
	}
	v.extendDeadline()
	v.w.WriteHeader(http.StatusEarlyHints)
	v.setWriteDeadline(time.Time{}) // in HTTP/2 it would reset the stream while the fill is still running
	for name := range hint {
		delete(h, name)
	}
}

// refresh validates an object in the background.
func (c *Cache) revalidateAsync(req *http.Request, o *object, m *meta) {
	c.joinFill(c.newFillRequest(req), req.Header, o, m, nil, false)
}

// fail says that there is no answer.
func (v *viewerRequest) fail(err error) {
	if v.req.Context().Err() != nil {
		panic(http.ErrAbortHandler) // the viewer has gone
	}
	if v.isFromPeer() { // what this edge says of its own accord is no origin's word
		err = &proxy.Refusal{Reason: proxy.PeerChain, Err: err}
	}
	v.extendDeadline()
	v.ticket.Failed()
	v.setCORS()
	v.w.Header()["Cache-Status"] = v.status.append(nil, v.c.id, 0)
	proxy.Refused(err).WriteHTTP(v.w)
}

// fromPeer reports whether another edge asks.
func (v *viewerRequest) isFromPeer() bool { return proxy.ViewerFrom(v.req.Context()).Peer }

func (v *viewerRequest) respondError(code int, text string) {
	v.extendDeadline()
	v.ticket.Failed()
	v.setCORS()
	v.w.Header()["Cache-Status"] = v.status.append(nil, v.c.id, 0)
	http.Error(v.w, text, code)
}

// ServeRTSP implements proxy.Handler: none of it is the cache's.
func (c *Cache) ServeRTSP(ctx context.Context, rc *proxy.RTSPConn) { c.env.Next.ServeRTSP(ctx, rc) }

// cors lets players on other sites' pages read what is about media.
func (v *viewerRequest) setCORS() {
	if v.c.hasMediaRules(media.ClassOfPath(v.req.URL.Path)) {
		media.AllowCORS(v.w.Header())
	}
}
