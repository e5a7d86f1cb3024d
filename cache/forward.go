package cache

import (
	"context"
	"net/http"
	"time"

	"weir/cache/keys"
	"weir/cache/media"
	"weir/cache/rules"
	"weir/proxy"
	"weir/proxy/forward"
)

// A forwarding is a request that goes on for one viewer only.
type passRequest struct {
	request  *viewerRequest
	response *http.Response // an answer that is there already
}

type passRequestKey struct{}

// forward forwards the request as it is; reason is RFC 9211's word for why.
// given is an answer that the origin has given already, nil to ask it.
func (v *viewerRequest) forward(reason string, given *http.Response) {
	v.status = cacheStatus{fwd: reason}
	v.c.metrics.passed.inc()
	ctx := context.WithValue(v.req.Context(), passRequestKey{}, &passRequest{v, given})
	v.c.forward.Serve(v.w, v.req.WithContext(ctx), v.ticket)
}

// A forwardTransport is the upstream of what is forwarded. It sees all answers: to unsafe
// methods, because they invalidate; to others, because they may be such as can be
// shared after all.
type forwardTransport struct{ c *Cache }

// RoundTrip implements http.RoundTripper.
func (p forwardTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	c, ps := p.c, req.Context().Value(passRequestKey{}).(*passRequest)
	v := ps.request
	k := c.keys.Of(v.req)
	if safe := v.req.Method == http.MethodGet || v.req.Method == http.MethodHead; safe {
		req.URL.RawQuery = k.Query // what is not in the key is not sent upstream
	}
	res, err := ps.response, error(nil)
	if res == nil {
		c.metrics.originRequests.inc()
		if res, err = c.env.Upstream.RoundTrip(req); err != nil {
			if v.isFromPeer() {
				err = &proxy.Refusal{Reason: proxy.PeerChain, Err: err}
			}
			return nil, err
		}
	} else if req.Body != nil {
		req.Body.Close() //nolint:errcheck // http.RoundTripper's duty
	}
	c.completePrivatePartial(req, res)
	v.status.fwdStatus = res.StatusCode
	res.Header["Cache-Status"] = v.status.append(res.Header["Cache-Status"], c.id, 0)
	switch {
	case ps.response != nil:
	case v.req.Method == http.MethodGet:
		c.clearUncacheable(k, v.req, res)
	case v.req.Method == http.MethodHead:
		c.invalidateByHead(k, v.req, res)
	default:
		c.invalidate(k, v.req, res)
	}
	if c.hasMediaRules(media.ClassOfPath(v.req.URL.Path)) && v.req.Method != http.MethodOptions {
		media.StripCORS(res.Header)
		media.AllowCORS(res.Header)
	}
	return res, nil
}

// reconsider lets requests of a key wait for one another again, when what passed
// could have been stored.
func (c *Cache) clearUncacheable(k keys.Key, req *http.Request, res *http.Response) {
	if _, until := c.store.table.find(k.ID, req.Header); until.IsZero() {
		return
	}
	m := &meta{Status: res.StatusCode, Header: res.Header, Class: media.Classify(req.URL.Path, res.Header)}
	bare := req.Clone(context.Background())
	delete(bare.Header, "Cache-Control") // what this viewer wants is not about the others
	v := c.applyMediaRules(m.Class, nil, m, rules.Evaluate(bare, res.StatusCode, res.Header, time.Now()), c.newFillRequest(req))
	if v.Store && res.StatusCode == http.StatusOK && (res.Header["Set-Cookie"] == nil || c.hasMediaRules(m.Class)) {
		c.store.table.update(k.ID, func(e *tableEntry) { e.uncacheableUntil = time.Time{} })
	}
}

// compare holds the answer to a HEAD against what is stored (RFC 9111 §4.3.5).
func (c *Cache) invalidateByHead(k keys.Key, req *http.Request, res *http.Response) {
	o, _ := c.store.findOrLoad(k.ID, req.Header)
	if o == nil || res.StatusCode != http.StatusOK {
		return
	}
	h, size := o.meta.Load().Header, o.size()
	recoded := res.Header.Get("Content-Encoding") != h.Get("Content-Encoding") // as playlists are, see fillResponse.read
	if !rules.SameVersion(res.Header, h) || rules.HeaderDiffers(res.Header, h, "Last-Modified") || !recoded && size >= 0 && res.ContentLength >= 0 && size != res.ContentLength {
		o.purge(false)
	}
}

// invalidate is RFC 9111 §4.4.
func (c *Cache) invalidate(k keys.Key, req *http.Request, res *http.Response) {
	others, ok := rules.Invalidated(req, res.StatusCode, res.Header)
	if !ok {
		return
	}
	c.invalidateKey(k.ID)
	for _, t := range others {
		c.invalidateKey(c.newInternalRequest(t, k.Host()).key.ID)
	}
}

// outdate has a key asked of the origin, and what is only written in another way, whatever is
// stored here or on the way.
func (c *Cache) invalidateKey(id string) {
	ids := []string{id}
	c.store.loadStubs(id)
	for _, o := range c.store.table.findByPath(id) {
		if other := o.meta.Load().Key; keys.Equivalent(other, id) {
			ids = append(ids, other)
		}
	}
	for _, id := range ids {
		c.store.table.invalidate(id)
		c.hints.changed.Add(id, struct{}{})
	}
}

// looped answers a request that has passed here before.
func (v *viewerRequest) rejectLoop() bool {
	if !forward.IsLoop(v.req.Header, v.c.id) {
		return false
	}
	v.extendDeadline()
	v.ticket.Failed()
	(&proxy.Refusal{Reason: proxy.Loop}).WriteHTTP(v.w)
	return true
}
