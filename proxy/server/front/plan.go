package front

import (
	"net/http"

	"weir/proxy/protocol/icecast"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/roster"
)

// A responseNeeds is a set of things that the front must do for a request, beyond applying the rules and the
// cachePolicy.
type responseNeeds uint

const (
	needsErrorPage   responseNeeds = 1 << iota // a browser gets an error as a page; see errorPageWriter
	needsSlashGuard                            // see guardSlashes
	needsSite                                  // see restoreSite
	needsIcecastPage                           // it may be a page of Icecast, whose URLs are rewritten
	needsPublicURLs                            // see publicURLEditor
	needsFallback                              // see serveWithFallback

	// fastNeeds are those that the fast path can meet. It leaves all others to ServeHTTP.
	fastNeeds = needsPublicURLs
)

// has reports whether n includes any of the needs.
func (n responseNeeds) has(needs responseNeeds) bool { return n&needs != 0 }

// plan returns the needs of the request of x.viewer, after admission control. Both serveRequest and findHit follow
// them. path is canonical, and raw begins with the path as it was received, unless that is the same.
func (x *exchange) plan(path, raw string) (n responseNeeds) {
	v := x.viewer
	isGet := v.Method == http.MethodGet
	if isGet && isNavigation(x.header.get(acceptField)) {
		n |= needsErrorPage
	}
	if v.Taken != nil && hasLeadingSlashes(raw) {
		n |= needsSlashGuard
	}
	if x.header.get(originField) == httprule.OpaqueSite && roster.IsRedirected(v) {
		n |= needsSite
	}
	if isGet && icecast.PageAt(path) != icecast.NoPage {
		n |= needsIcecastPage
	}
	if v.Forwarded.Prefix != "" || v.PathToken != "" || hasTokenInURL(v) {
		n |= needsPublicURLs
	}
	if x.fallback != "" {
		n |= needsFallback
	}
	return n
}
