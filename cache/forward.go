package cache

import (
	"context"
	"net/http"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/media"
	"weir/cache/internal/originbody"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/policy/verdict"
	"weir/proxy/protocol/forward"
)

// An uncachedRequest is a request that is proxied for one viewer, without caching.
type uncachedRequest struct {
	request  *viewerRequest
	response *http.Response // a response that a fill has already received, or nil
}

// forward proxies the request without caching. reason is the fwd parameter of Cache-Status (RFC 9211). If given is not
// nil, it is served instead of contacting the origin.
func (v *viewerRequest) forward(reason string, given *http.Response) step {
	v.status = cacheStatus{fwd: reason}
	if v.isFromPeer() && v.claim == nil && sharing.ClientOf(v.req).IsValid() { // the answer is for the peer's viewer
		v.status.check = check.Verdict{Standing: check.Accepted, ViewerLeft: check.ViewerTTL, AnyoneLeft: verdict.TTL}
	}
	v.c.metrics.passed.inc()
	v.ticket.CountDelivery(proxy.Relayed)
	v.c.forward.ServeFrom(&uncachedRequest{v, given}, v.w, v.req, v)
	return stepDone
}

// Sent implements forward.StatsRecorder.
func (v *viewerRequest) Sent(n int) {
	v.sent += int64(n)
	v.ticket.Sent(n)
}

// Failed implements forward.StatsRecorder.
func (v *viewerRequest) Failed() {
	v.hasFailed = true
	v.ticket.Failed()
}

// Fetch implements proxy.Fetcher. It inspects the response: one to an unsafe method invalidates objects, and others may
// show that a key has become cacheable.
func (ps *uncachedRequest) Fetch(req *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
	v, c := ps.request, ps.request.c
	res, err := ps.response, error(nil)
	if res == nil {
		if v.isFromPeer() { // the origin judges the peer's viewer, if the request is for one
			delete(req.Header, "Forwarded")
			sharing.SetClient(req.Header, sharing.ClientOf(v.req))
			if sharing.IsForHTTPS(v.req.Header) {
				sharing.SetScheme(req.Header, true)
			}
		}
		if v.req.Method == http.MethodGet || v.req.Method == http.MethodHead {
			req.URL.RawQuery = v.c.fullKeyOf(v.req).Query
		}
		v.attempts.Reserve(0)
		v.attempts.DoubtLack(false)
		charged := opts
		charged.Attempts = &v.attempts
		if res, err = c.roundTrip(req, charged); err != nil {
			if v.isFromPeer() {
				err = &proxy.Refusal{Reason: proxy.PeerChain, Err: err}
			}
			return nil, err
		}
		v.learnFromOwn(res)
		if v.document != notDocument {
			c.learnFromKey(v.key, req, res)
		}
	} else {
		req.URL.RawQuery = v.key.Query // for the rest of a partial response
		if req.Body != nil {
			req.Body.Close() //nolint:errcheck // required of an http.RoundTripper
		}
	}
	if v.isFromPeer() && res.StatusCode >= http.StatusBadRequest {
		v.attempts.Report(res.Header)
	}
	if res.StatusCode == http.StatusPartialContent && req.Method == http.MethodGet && req.Header["Range"] == nil {
		newRequest := func() (*http.Request, proxy.FetchOptions) { return req, opts }
		originbody.File{NewRequest: newRequest, Send: c.roundTrip}.Complete(res)
	}
	if c.sharing.IsForOneViewer(v.key, v.req.URL.Path) { // for other edges and caches
		cachecontrol.MarkPrivate(res.Header)
	}
	v.trackUnstoredPlaylist(res)
	v.reviewClock(res)
	v.status.fwdStatus = res.StatusCode
	res.Header["Cache-Status"] = v.status.append(res.Header["Cache-Status"], c.id)
	switch {
	case ps.response != nil:
	case v.req.Method == http.MethodGet:
		c.clearUncacheable(v.key, v.req, res)
	case v.req.Method == http.MethodHead:
		c.invalidateByHead(v.key, v.req, res)
	default:
		c.invalidate(v.key, v.req, res)
	}
	v.setCachingHeaders(res.Header, v.decisionOnUncached(res))
	if c.hasMediaRules(media.ClassOfPath(v.req.URL.Path)) && v.req.Method != http.MethodOptions {
		v.replaceCORS(res, ps.response == nil)
	}
	return res, nil
}

// clearUncacheable stops requests for k from bypassing the cache if res, a response that was proxied without caching,
// turns out to be cacheable.
func (c *Cache) clearUncacheable(k keys.Key, req *http.Request, res *http.Response) {
	isShareable := res.StatusCode/100 == 2 && c.sharing.IsPrivate(k, req.URL.Path) &&
		!sharing.ForbidsSharing(media.ClassOfPath(req.URL.Path), res)
	if isShareable {
		c.sharing.RecordSharing(k, req.URL.Path, true)
	}
	if _, until := c.store.table.find(k.ID, req.Header); until.IsZero() {
		return
	}
	m := &objectMetadata{Status: res.StatusCode, Header: res.Header, Class: media.Classify(req.URL.Path, res.Header)}
	bare := req.Clone(context.Background())
	delete(bare.Header, "Cache-Control") // this viewer's directives do not apply to others
	v := c.applyMediaRules(m.Class, nil, m, rules.Evaluate(bare, res.StatusCode, res.Header, time.Now()),
		c.newFillRequest(req))
	if v.Store && res.StatusCode == http.StatusOK && (res.Header["Set-Cookie"] == nil || c.hasMediaRules(m.Class)) {
		c.store.table.update(k.ID, func(e *tableEntry) { e.uncacheableUntil = time.Time{} })
	}
}

// invalidateByHead drops the cached object if a HEAD response shows that it has changed (RFC 9111 §4.3.5).
func (c *Cache) invalidateByHead(k keys.Key, req *http.Request, res *http.Response) {
	o, _ := c.store.findOrLoad(k.ID, req.Header)
	if o == nil || res.StatusCode != http.StatusOK {
		return
	}
	m := o.meta.Load()
	h, size := m.Header, m.Size
	// playlists are stored decoded; see parsePlaylist
	recoded := res.Header.Get("Content-Encoding") != h.Get("Content-Encoding")
	if !rules.SameVersion(res.Header, h) || rules.HeaderDiffers(res.Header, h, "Last-Modified") ||
		!recoded && size >= 0 && res.ContentLength >= 0 && size != res.ContentLength {
		o.purge(false)
	}
}

// invalidate drops the objects that a successful unsafe request affects (RFC 9111 §4.4).
func (c *Cache) invalidate(k keys.Key, req *http.Request, res *http.Response) {
	others, ok := rules.Invalidated(req, res.StatusCode, res.Header)
	if !ok {
		return
	}
	c.invalidateKey(k.ID)
	for _, t := range others {
		c.invalidateKey(c.newInternalRequest(t, k.Host()).Key.ID)
	}
}

// invalidateKey drops the objects and in-flight fills of a key and of its equivalent spellings. Their next fill is sent
// with no-cache, because a peer may still have the old version.
func (c *Cache) invalidateKey(id string) {
	ids := []string{id}
	c.store.loadStubs(id)
	for _, o := range c.store.table.findByPath(id) {
		if m := o.meta.Load(); keys.Equivalent(m.fileID(), id) {
			ids = append(ids, m.Key)
		}
	}
	for _, id := range ids {
		c.store.table.invalidate(id)
		c.hints.changed.Add(id, struct{}{})
	}
}

// rejectLoop rejects a request that has already passed through this edge, and reports whether it did.
func (v *viewerRequest) rejectLoop() bool {
	if !forward.IsLoop(v.req.Header, v.c.id) {
		return false
	}
	v.extendDeadline()
	v.ticket.Failed()
	(&proxy.Refusal{Reason: proxy.Loop}).WriteHTTP(v.w)
	return true
}
