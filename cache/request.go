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
	report cacheStatus // for Cache-Status
}

// looks bounds how often one request looks things up anew, because what it found
// was replaced or did not match meanwhile.
const looks = 6

// ServeHTTP implements http.Handler.
func (c *Cache) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if upgrades(req) {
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
		v.get()
	case req.Method == http.MethodOptions && v.c.media(media.ClassOfPath(v.req.URL.Path)) && media.Preflight(v.w, v.req.Header):
		v.arm()
	default:
		v.forward("method", nil)
	}
}

// upgrades reports whether a request is for another protocol. An Upgrade that
// Connection does not name is none (RFC 9110 §7.8), and goes no further.
func upgrades(req *http.Request) bool {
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
func (v *viewerRequest) get() {
	c, h := v.c, v.req.Header
	q := question{key: c.keys.Of(v.req), path: v.req.URL.Path, directives: noDirectives, req: v.req}
	if h["Cache-Control"] != nil || h["Pragma"] != nil {
		q.directives = rules.DirectivesOf(h)
	}
	if h["Via"] != nil && (v.looped() || v.secondHand()) { // whoever asks for another signs there
		return
	}
	for range looks {
		if v.look(&q) {
			return
		}
	}
	v.forward("miss", nil)
}

// look answers by what is stored at this moment. It is false if that has changed meanwhile.
func (v *viewerRequest) look(q *question) (answered bool) {
	c, now := v.c, time.Now()
	f := c.decide(q, now)
	o, m, d := f.object, f.meta, q.directives
	if o == nil && c.store.tiers.Disk != nil && c.store.tiers.Disk.AwaitScan(v.req.Context()) {
		return false
	}
	if o != nil && c.onAir(o, m, now) {
		o.Invalidate() // it is for those who listen already; whoever comes now begins anew
		return false
	}
	switch {
	case f.use == rules.StaleWhileRevalidate && m.Class.IsLive() && c.media(m.Class) && !d.OnlyIfCached:
		return v.awaitFill(o, m, "stale", time.After(bearable))
	case f.use != rules.MustValidate:
		return v.hit(o, m, f.use, now)
	case d.OnlyIfCached:
		v.refuse(http.StatusGatewayTimeout, "Not Stored")
		return true
	}
	why := forwardReason(o, m, c.store.table.all(q.key.ID))
	if reason := v.mustPass(o, d, f.unshared.After(now), why); reason != "" {
		v.forward(reason, nil)
		return true
	}
	return v.awaitFill(o, m, why, nil)
}

// hit answers with an object that may be used at once. It is false if it has gone.
func (v *viewerRequest) hit(o *object, m *meta, use rules.Usability, now time.Time) (answered bool) {
	if use == rules.StaleWhileRevalidate {
		v.c.refresh(v.req, o, m)
	}
	v.report = cacheStatus{hit: true, stale: use == rules.StaleWhileRevalidate}
	if v.answer(o, m, now) {
		return true
	}
	v.report = cacheStatus{}
	return false
}

// mustPass is why a request that nothing stored answers goes on by itself: RFC
// 9211's word for it, "" for no reason. why is the word for what was found.
func (v *viewerRequest) mustPass(o *object, d rules.Directives, unshared bool, why string) string {
	switch {
	case d.NoStore:
		return "request"
	case unshared:
		return "bypass"
	case v.req.Method == http.MethodHead && (o == nil || !o.meta.Load().Sliced):
		return why // the whole body would be too much for what is asked
	case v.req.ContentLength != 0: // it may mean something to the origin
		return "request"
	case o != nil && v.tooMuch(o.meta.Load(), d):
		return "request"
	}
	return ""
}

// bearable is how long a viewer of a live playlist waits for the newest one, before an older
// one has to do.
const bearable = time.Second

// awaitFill waits for a fill; why is RFC 9211's word for what was found, which will do once
// late has come (nil: never). answered is false if the request has to look again.
func (v *viewerRequest) awaitFill(o *object, m *meta, why string, late <-chan time.Time) (answered bool) {
	c := v.c
	a := c.requestOf(v.req)
	f, first := c.joinFill(a, v.req.Header, o, m, c.firstSlice(v.req, o, a), true)
	if f == nil {
		return false
	}
	v.report = cacheStatus{fwd: why, collapsed: !first}
	res, end := v.await(f, first, late)
	switch end {
	case viewerLeft:
		return true
	case waitedEnough:
		v.report = cacheStatus{hit: true, stale: true}
		return v.answer(o, m, time.Now())
	}
	return v.answerFrom(f, a, res)
}

// answerFrom answers with what has come of a fill; res is an answer for this viewer alone. It is false if
// the request has to look again.
func (v *viewerRequest) answerFrom(f *fill, a *fillRequest, res *http.Response) (answered bool) {
	switch f.result.outcome {
	case outcomeForOne, outcomeForNone:
		switch {
		case res != nil && !v.isAnothers(f, res):
			v.handOn(res)
			return true
		case res != nil:
			res.Body.Close() //nolint:errcheck // its connection is not held for as long as the viewer's own answer
		case a.saysOtherwise(f):
			return false
		case f.result.status >= http.StatusInternalServerError && !a.viewer.unusual: // the trouble is not one viewer's, and all who wait would add to it
			v.fail(&proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("it has said %d", f.result.status), RetryAfter: time.Second})
			return true
		}
		v.forward(v.report.fwd, nil)
	case outcomeAgain:
		return false
	case outcomeFailed:
		v.fail(f.result.err)
	case outcomeStored, outcomeValidated, outcomeStale:
		if !a.isAnsweredBy(f.result.object, v.req.Header) { // not for them
			if len(f.request.viewer.extra) > len(a.viewer.extra) { // the origin wanted to know more, and they may have that
				return false
			}
			v.forward(v.report.fwd, nil)
			return true
		}
		v.report.fwdStatus, v.report.stored, v.report.stale = f.result.status, f.result.outcome == outcomeStored && !f.result.object.meta.Load().Verdict.Brief, f.result.outcome == outcomeStale
		return v.answer(f.result.object, f.result.object.meta.Load(), time.Now())
	}
	return true
}

// handOn gives the viewer an answer that is for them alone.
func (v *viewerRequest) handOn(res *http.Response) {
	defer res.Body.Close()                                                  //nolint:errcheck // the fill waits for it
	stop := context.AfterFunc(v.req.Context(), func() { res.Body.Close() }) //nolint:errcheck // the origin may be silent
	defer stop()
	v.forward(v.report.fwd, res)
}

// isAnothers reports whether an answer for this viewer alone is one to another question than
// theirs, which was about a range.
func (v *viewerRequest) isAnothers(f *fill, res *http.Response) bool {
	switch {
	case v.req.Header["Range"] == nil:
		return false
	case res.StatusCode == http.StatusOK && f.span == nil: // it was asked for all, since the viewer says who they are
		return acceptsRanges(res.Header) && v.req.Header.Get("Range") != "bytes=0-"
	case res.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return v.req.Header["If-Range"] != nil // the condition may ask for all of it
	case res.StatusCode == http.StatusBadRequest && f.span == nil: // some origins serve nothing but ranges
		v.c.store.table.change(f.request.key.ID, func(e *entry) { e.unshared, e.unsliced = time.Now().Add(unsharedFor), time.Time{} })
		return true
	}
	return false
}

// A waiting is how it has ended.
type waiting uint8

const (
	fillSettled waiting = iota
	viewerLeft
	waitedEnough
)

// await waits until a fill is settled, the viewer has gone, or it is late. Whoever was
// first may get an answer that is for them alone.
func (v *viewerRequest) await(f *fill, first bool, late <-chan time.Time) (res *http.Response, end waiting) {
	alone := f.forFirst
	if !first {
		alone = nil
	} else {
		defer close(f.firstLeft)
	}
	known := f.known
	for {
		select {
		case h := <-f.hints:
			v.hint(h)
		case res := <-alone:
			return res, fillSettled
		case <-known:
			if alone == nil || f.result.outcome != outcomeForOne {
				return nil, fillSettled
			}
			known = nil // the viewer is about to be handed an answer
		case <-late:
			return nil, waitedEnough
		case <-v.req.Context().Done():
			return nil, viewerLeft
		}
	}
}

// hint passes on 103 Early Hints (RFC 8297).
func (v *viewerRequest) hint(hint http.Header) {
	if !v.req.ProtoAtLeast(1, 1) {
		return // RFC 9110 §15.2
	}
	h := v.w.Header()
	for name, values := range hint {
		h[name] = values
	}
	v.arm()
	v.w.WriteHeader(http.StatusEarlyHints)
	v.setWriteDeadline(time.Time{}) // in HTTP/2 it would reset the stream while the fill is still running
	for name := range hint {
		delete(h, name)
	}
}

// refresh validates an object in the background.
func (c *Cache) refresh(req *http.Request, o *object, m *meta) {
	c.joinFill(c.requestOf(req), req.Header, o, m, nil, false)
}

// fail says that there is no answer.
func (v *viewerRequest) fail(err error) {
	if v.req.Context().Err() != nil {
		panic(http.ErrAbortHandler) // the viewer has gone
	}
	if v.fromPeer() { // what this edge says of its own accord is no origin's word
		err = &proxy.Refusal{Reason: proxy.PeerChain, Err: err}
	}
	v.arm()
	v.ticket.Failed()
	v.cors()
	v.w.Header()["Cache-Status"] = v.report.append(nil, v.c.id, 0)
	proxy.Refused(err).WriteHTTP(v.w)
}

// fromPeer reports whether another edge asks.
func (v *viewerRequest) fromPeer() bool { return proxy.ViewerFrom(v.req.Context()).Peer }

func (v *viewerRequest) refuse(code int, text string) {
	v.arm()
	v.ticket.Failed()
	v.cors()
	v.w.Header()["Cache-Status"] = v.report.append(nil, v.c.id, 0)
	http.Error(v.w, text, code)
}

// ServeRTSP implements proxy.Handler: none of it is the cache's.
func (c *Cache) ServeRTSP(ctx context.Context, rc *proxy.RTSPConn) { c.env.Next.ServeRTSP(ctx, rc) }

// cors lets players on other sites' pages read what is about media.
func (v *viewerRequest) cors() {
	if v.c.media(media.ClassOfPath(v.req.URL.Path)) {
		media.AllowCORS(v.w.Header())
	}
}
