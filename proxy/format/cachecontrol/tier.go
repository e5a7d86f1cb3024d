package cachecontrol

import (
	"cmp"
	"net/http"
	"strings"
)

// A lower tier has the origin judge its viewers, so it may store what a CDN must not. But any client can name a Weir in
// Via, and a CDN passes that on. Such a response is therefore private for all, and has its other directives in headers
// that only Weir reads.
const (
	tierHeader    = "Weir-Cache-Control"
	tierCDNHeader = "Weir-Cdn-Cache-Control"
	// noDirectives stands for a missing Cache-Control, since some proxies drop an empty header.
	noDirectives = "none"
)

// MarkPrivateAboveTier is MarkPrivate for a response to a lower tier, which undoes it with RestoreForTier.
func MarkPrivateAboveTier(h http.Header) {
	directives, forCDN := strings.Join(h["Cache-Control"], ", "), h["Cdn-Cache-Control"]
	MarkPrivate(h)
	h[tierHeader] = []string{cmp.Or(directives, noDirectives)}
	if forCDN != nil {
		h[tierCDNHeader] = forCDN
	}
}

// RestoreForTier undoes MarkPrivateAboveTier, and reports whether h was marked.
func RestoreForTier(h http.Header) bool {
	directives := h[tierHeader]
	if len(directives) == 0 {
		return false
	}
	h["Cache-Control"] = directives
	if directives[0] == noDirectives {
		delete(h, "Cache-Control")
	}
	if forCDN := h[tierCDNHeader]; forCDN != nil {
		h["Cdn-Cache-Control"] = forCDN
	}
	delete(h, tierHeader)
	delete(h, tierCDNHeader)
	return true
}
