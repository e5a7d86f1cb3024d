package rules

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weir/cache/keys"
)

// safeMethods are the methods that do not modify the resource (RFC 9110 §9.2.1 and the IANA method registry).
var safeMethods = []string{"GET", "HEAD", "OPTIONS", "TRACE", "PROPFIND", "REPORT", "SEARCH"}

// Invalidated reports whether a response to req invalidates the request's URI (RFC 9111 §4.4). If so, it also returns
// the other URIs on the same host that Location and Content-Location invalidate.
func Invalidated(req *http.Request, status int, h http.Header) (others []keys.RequestTarget, ok bool) {
	if slices.Contains(safeMethods, req.Method) || status < 200 || status > 399 {
		return nil, false
	}
	for _, name := range []string{"Location", "Content-Location"} {
		for _, ref := range h[name] {
			other, here := resolveSameHost(req, ref)
			if here && other != (keys.RequestTarget{Path: keys.NameOf(req.URL.Path, req.URL.RawPath),
				Query: req.URL.RawQuery}) && !slices.Contains(others, other) {
				others = append(others, other)
			}
		}
	}
	return others, true
}

// resolveSameHost resolves ref against the URL of req. ok is false for another host, whose objects a response must not
// invalidate.
func resolveSameHost(req *http.Request, ref string) (other keys.RequestTarget, ok bool) {
	u, err := url.Parse(ref)
	if err != nil || ref == "" || u.Opaque != "" {
		return keys.RequestTarget{}, false
	}
	switch strings.ToLower(u.Scheme) {
	case "", "http", "https":
	default:
		return keys.RequestTarget{}, false
	}
	if u.Host != "" && normalizeHost(u.Host) != normalizeHost(req.Host) {
		return keys.RequestTarget{}, false
	}
	base := keys.BaseOf(keys.NameOf(req.URL.Path, req.URL.RawPath))
	base.RawQuery = req.URL.RawQuery
	u = base.ResolveReference(u)
	name, err := keys.NameFromURL(u)
	if err != nil {
		return keys.RequestTarget{}, false
	}
	return keys.RequestTarget{Path: name, Query: u.RawQuery}, true
}

// normalizeHost returns host in lower case and without port 80 or 443. It strips both, because the scheme is unknown
// behind a TLS terminator.
func normalizeHost(host string) string {
	host = strings.ToLower(host)
	return strings.TrimSuffix(strings.TrimSuffix(host, ":80"), ":443")
}
