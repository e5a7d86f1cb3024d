package cache

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/proxy/format/cachecontrol"
)

// A cachingDecision is what the cache knows about a response beyond its header. Caches downstream, such as a CDN, get
// it through the header.
type cachingDecision struct {
	isGranted       bool // the origin has served it for a cookie or another request header
	isRefusedToEdge bool // the origin does not serve it to the edge's anonymous request, or may not
	needsChecks     bool
	isError         bool // the front chooses a missing lifetime

	isAuthorizedPage bool // see the method of viewerRequest

	isLive  bool          // it is a live manifest, or an error in its place
	liveTTL time.Duration // 0 if it is not cached

	isForTier    bool // the request names a Weir as its last proxy
	isKeptByRule bool // a rule has set its lifetime, here or downstream
}

// apply derives the caching headers of a response from the origin's. It does not write to the slices of h.
func (d cachingDecision) apply(h http.Header) {
	if d.isLive {
		cachecontrol.Limit(h, d.liveTTL) // some origins send max-age=86400 for all files, which freezes hls.js
		if !d.isError && h["Expires"] == nil {
			setDefaultLifetime(h, d.addedTTL())
		}
	}
	if d.isKeptByRule { // the lifetime starts now, and the server adds the Date
		if expires, ok := rules.HeaderDate(h, "Expires"); ok {
			setDefaultLifetime(h, max(0, expires.Sub(rules.DateOf(h, expires))))
			delete(h, "Expires")
		}
		delete(h, "Age")
		delete(h, "Date")
	}
	switch {
	case d.isRefusedToEdge:
		d.markPrivate(h)
	case !d.isGranted || rules.IsPublic(h):
	case d.isAuthorizedPage: // nginx ignores Authorization, but not Vary
		h["Vary"] = append(slices.Clip(h["Vary"]), "Authorization")
	default:
		d.markPrivate(h)
	}
}

func (d cachingDecision) markPrivate(h http.Header) {
	if d.isForTier {
		cachecontrol.MarkPrivateAboveTier(h)
	} else {
		cachecontrol.MarkPrivate(h)
	}
}

// addedTTL returns the lifetime of a live manifest that has none. Some CDNs would otherwise keep it for minutes.
func (d cachingDecision) addedTTL() time.Duration {
	if d.needsChecks {
		return 0
	}
	return d.liveTTL
}

func setDefaultLifetime(h http.Header, ttl time.Duration) {
	isSet := func(directive string) bool { return cachecontrol.Has(h, directive) }
	if !slices.ContainsFunc([]string{"max-age", "no-cache", "no-store"}, isSet) {
		directives := append(slices.Clip(h["Cache-Control"]), "max-age="+strconv.Itoa(int(ttl/time.Second)))
		h["Cache-Control"] = []string{strings.Join(directives, ", ")}
	}
}

// decisionOn returns the decision on a response from an object, to a request with the given query. With -cache.media
// origin, manifests are not parsed, and all count as live.
func (c *Cache) decisionOn(m *objectMetadata, query string, o *pathOptions) cachingDecision {
	d := cachingDecision{isLive: m.Class.IsLive(), isError: m.Status >= http.StatusBadRequest}
	if d.isLive && !m.outlivesPlainReload(query) {
		d.liveTTL = m.Verdict.Fresh
	}
	d.isKeptByRule = m.HasRuleTTL || o.setsCacheControl && !d.isLive
	d.needsChecks, d.isRefusedToEdge = !o.isPermitted(m), m.isPrivate() && !d.isError
	d.isGranted = slices.ContainsFunc(m.Vary, func(name string) bool {
		return m.Asks[name] != nil && sharing.MayGrant(name, c.hasMediaRules(m.Class))
	})
	return d
}

// isPrivate reports whether the origin would or might refuse m to a cache that sends only its URL. That has the token
// of an owner.
func (m *objectMetadata) isPrivate() bool {
	return m.MayBeGranted || (m.IsRefusedToEdge && m.Requester != sharing.ByOwner)
}

// outlivesPlainReload reports whether query is that of a plain reload, and m has the lifetime of a blocking one. See
// newerVersion.
func (m *objectMetadata) outlivesPlainReload(query string) bool {
	return strings.Contains(m.Query, "_HLS_msn=") && !strings.Contains(query, "_HLS_msn=")
}

// decisionOnUncached returns the decision on a proxied response. A 304 counts, since it renews the lifetime of a copy.
func (v *viewerRequest) decisionOnUncached(res *http.Response) (d cachingDecision) {
	d.isError = res.StatusCode >= http.StatusBadRequest
	if res.StatusCode == http.StatusNotFound || res.StatusCode == http.StatusGone { // the front lets caches keep these
		d.isGranted = v.isGranted
	}
	isSuccess := res.StatusCode < http.StatusMultipleChoices || res.StatusCode == http.StatusNotModified
	if !isSuccess || v.req.Method != http.MethodGet && v.req.Method != http.MethodHead {
		return d
	}
	if !v.options.isBypassed {
		d.isGranted = v.isGranted || v.claim == nil && v.fillRequest().HasGrant(v.own != nil || v.isPresumedPrivate())
		d.isAuthorizedPage = v.isAuthorizedPage(res.Header)
		d.isRefusedToEdge = v.isRefusedToEdge || v.own != nil
	}
	if media.Classify(v.req.URL.Path, res.Header).IsManifest() {
		info, _ := v.peekManifest(res)
		d.isLive = info == nil || info.Class.IsLive()
	}
	return d
}

// isAuthorizedPage reports whether RFC 9111 §3.5 already keeps a response out of shared caches, and it is neither media
// nor a key. The application's Cache-Control then stays as it is.
func (v *viewerRequest) isAuthorizedPage(response http.Header) bool {
	if v.document == notDocument || v.req.Header["Authorization"] == nil || v.options.credentials != nil {
		return false
	}
	for name := range v.req.Header {
		if name != "Authorization" && sharing.IsCredential(name) {
			return false
		}
	}
	for name := range response {
		if cachecontrol.IsForSharedCaches(name) {
			return false
		}
	}
	return media.Classify(v.req.URL.Path, response) == media.Other && !v.options.setsCacheControl &&
		!cachecontrol.Has(response, "must-revalidate")
}

// setCachingHeaders applies a decision for this client. Edges check their own viewers and need the true age, and a peer
// also chooses the lifetime itself.
func (v *viewerRequest) setCachingHeaders(h http.Header, d cachingDecision) {
	if v.isFromPeer() {
		return
	}
	if declared := v.options.credentials; declared != nil && !d.isError {
		d.isGranted = d.isGranted || declared.AreIn("", v.req.Header) || v.req.Header["Authorization"] != nil
	}
	if cachecontrol.IsFromLowerTier(v.req.Header) {
		d.isForTier, d.isKeptByRule = true, false
	}
	d.isKeptByRule = d.isKeptByRule && !v.status.stale
	d.apply(h)
}
