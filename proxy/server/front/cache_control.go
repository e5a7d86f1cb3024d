package front

import (
	"net/http"
	"slices"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/optional"
	"weir/proxy/traffic/httprule"
)

// A cachePolicy decides what caches downstream, such as a CDN, may do with a response. A mode says only how long its
// response stays valid. The front then applies the policy to every response, after all other changes of its header:
// in responseGuard, and for the fast path in writeHit.
type cachePolicy struct {
	isProtected bool   // see proxy.Viewer.Protected
	isForWeir   bool   // the client is a peer or a lower tier, which has its own admission control and error lifetimes
	credential  string // the request header by which a protected response for such a client varies; may be empty

	rules httprule.Editor // applied first, so that they cannot undo the policy
}

// newCachePolicy returns the policy for r, which must still have its credentials.
func newCachePolicy(r *http.Request, v *proxy.Viewer, rules httprule.Editor) cachePolicy {
	mayShare := cachecontrol.IsFromLowerTier(r.Header) && !hasRequestGrant(v)
	p := cachePolicy{isProtected: v.Protected, isForWeir: v.Peer || mayShare}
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

func hasRequestGrant(v *proxy.Viewer) bool {
	g, ok := v.Grant.(optional.RequestGrant)
	return ok && g.IsPerRequest()
}

// apply adjusts the header of a response with the given status.
func (p cachePolicy) apply(status int, h http.Header) {
	p.rules.Edit(status, h)
	if p.isForWeir {
		if p.credential != "" { // for a cache that passes on the Via of a lower tier, or a forged one
			h["Vary"] = append(slices.Clip(h["Vary"]), p.credential)
		}
		return
	}
	if status >= http.StatusBadRequest && h["Cache-Control"] == nil && h["Expires"] == nil {
		h["Cache-Control"] = []string{errorCacheControl(status)}
	}
	if p.isProtected {
		cachecontrol.MarkPrivate(h)
	}
}

// applyEncoded is apply for the header of a FastResponse, which it overwrites. Another Weir never gets one.
func (p cachePolicy) applyEncoded(h proxy.EncodedHeader) proxy.EncodedHeader {
	status := h.Status()
	h = p.rules.EditEncoded(status, h)
	if status >= http.StatusBadRequest && !h.Has("Cache-Control") && !h.Has("Expires") {
		h = h.Add("Cache-Control", []byte(errorCacheControl(status)))
	}
	if p.isProtected {
		return cachecontrol.MarkPrivateEncoded(h)
	}
	return h
}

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
