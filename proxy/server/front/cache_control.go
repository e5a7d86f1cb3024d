package front

import (
	"net/http"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/traffic/httprule"
)

// A cachePolicy decides what caches downstream, such as a CDN, may do with a response. A mode says only how long its
// response stays valid. The front then applies the policy to every response, after all other changes of its header:
// in responseGuard, and for the fast path in writeHit.
type cachePolicy struct {
	isProtected bool // see proxy.Viewer.Protected
	isForWeir   bool // the client is a peer or a lower tier, which has its own admission control and error lifetimes
	isForPeer   bool
	credential  string // the request header by which a protected response for such a client varies; may be empty

	expires  time.Time       // see proxy.Viewer.Expires
	approval *proxy.Approval // may be nil; with one, the response is protected

	rules httprule.Editor // applied first, so that they cannot undo the policy
}

// newCachePolicy returns the policy for r, which must still have its credentials.
func newCachePolicy(r *http.Request, v *proxy.Viewer, rules httprule.Editor) cachePolicy {
	mayShare := cachecontrol.IsFromLowerTier(r.Header) && !v.HasRequestGrant()
	p := cachePolicy{isProtected: v.Protected, isForWeir: v.Peer || mayShare, isForPeer: v.Peer}
	p.expires = v.Expires
	p.approval = v.Approval
	if !v.Peer { // a peer caches the origin's header, and applies its own rules
		p.rules = rules
	}
	switch {
	case !p.isProtected:
	case r.Header.Get("Authorization") != "":
		p.credential = "Authorization"
	case v.Cookie != "":
		p.credential = "Cookie"
	}
	return p
}

// apply adjusts the header of a response with the given status.
func (p cachePolicy) apply(status int, h http.Header) {
	isPrivate := cachecontrol.RestoreForTier(h) || p.isProtected // the rules then edit what a lower tier gets
	p.rules.Edit(status, h)
	addCookies(h, p.approval)
	if p.hasSharedExpiry() {
		cachecontrol.ExpireBy(h, p.expires)
	}
	if p.isForWeir && p.credential != "" {
		h["Vary"] = append(slices.Clip(h["Vary"]), p.credential)
	}
	lacksLifetime := h["Cache-Control"] == nil && h["Expires"] == nil
	if !p.isForWeir && status >= http.StatusBadRequest && lacksLifetime {
		h["Cache-Control"] = []string{errorCacheControl(status)}
	}
	if !isPrivate || p.isForPeer {
		return
	}
	if p.isForWeir {
		cachecontrol.MarkPrivateAboveTier(h)
	} else {
		cachecontrol.MarkPrivate(h)
	}
}

// applyEncoded is apply for the header of a FastResponse, which it overwrites. Another Weir never gets one.
func (p cachePolicy) applyEncoded(h proxy.EncodedHeader) proxy.EncodedHeader {
	status := h.Status()
	h = p.rules.EditEncoded(status, h)
	if p.approval != nil {
		for _, cookie := range p.approval.Cookies {
			h = h.Add("Set-Cookie", []byte(cookie))
		}
	}
	if p.hasSharedExpiry() {
		h = cachecontrol.ExpireByEncoded(h, p.expires)
	}
	if status >= http.StatusBadRequest && !h.Has("Cache-Control") && !h.Has("Expires") {
		h = h.Add("Cache-Control", []byte(errorCacheControl(status)))
	}
	if p.isProtected {
		return cachecontrol.MarkPrivateEncoded(h)
	}
	return h
}

// hasSharedExpiry reports whether a shared cache may store the response, but only until the link's token expires.
func (p cachePolicy) hasSharedExpiry() bool { return !p.expires.IsZero() && !p.isProtected }

// errorCacheControl returns the Cache-Control of an error that has none, which some CDNs would keep for minutes. What
// is missing may appear at any moment, and other errors may concern only one client.
func errorCacheControl(status int) string {
	if status == http.StatusNotFound || status == http.StatusGone {
		return "max-age=1"
	}
	return "no-store"
}

// writeRefusal writes a refusal of the front or of admission control, which is for this client only.
func writeRefusal(w http.ResponseWriter, r *proxy.Refusal) {
	w.Header().Set("Cache-Control", "no-store")
	r.WriteHTTP(w)
}
