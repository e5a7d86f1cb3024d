package rules

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weir/cache/keys"
)

// safeMethods change nothing at the origin (RFC 9110 §9.2.1, and the registry's).
var safeMethods = []string{"GET", "HEAD", "OPTIONS", "TRACE", "PROPFIND", "REPORT", "SEARCH"}

// Invalidated returns what an answer to an unsafe request invalidates besides
// its own URI (RFC 9111 §4.4), all of this host. ok is whether
// it invalidates anything.
func Invalidated(req *http.Request, status int, h http.Header) (others []keys.Target, ok bool) {
	if slices.Contains(safeMethods, req.Method) || status < 200 || status > 399 {
		return nil, false
	}
	for _, name := range []string{"Location", "Content-Location"} {
		for _, ref := range h[name] {
			other, here := resolveSameHost(req, ref)
			if here && other != (keys.Target{Path: keys.NameOf(req.URL.Path, req.URL.RawPath), Query: req.URL.RawQuery}) && !slices.Contains(others, other) {
				others = append(others, other)
			}
		}
	}
	return others, true
}

// onThisHost resolves a reference against a request. ok is false for that of
// another host: nobody may invalidate what is another's.
func resolveSameHost(req *http.Request, ref string) (other keys.Target, ok bool) {
	u, err := url.Parse(ref)
	if err != nil || ref == "" || u.Opaque != "" {
		return keys.Target{}, false
	}
	switch strings.ToLower(u.Scheme) {
	case "", "http", "https":
	default:
		return keys.Target{}, false
	}
	if u.Host != "" && normalizeHost(u.Host) != normalizeHost(req.Host) {
		return keys.Target{}, false
	}
	base := keys.BaseOf(keys.NameOf(req.URL.Path, req.URL.RawPath))
	base.RawQuery = req.URL.RawQuery
	u = base.ResolveReference(u)
	name, err := keys.NameFromURL(u)
	if err != nil {
		return keys.Target{}, false
	}
	return keys.Target{Path: name, Query: u.RawQuery}, true
}

// bareHost is a host to be compared: in lower case, without a port that goes
// without saying. Which of the two it is is not known behind what ends TLS.
func normalizeHost(host string) string {
	host = strings.ToLower(host)
	return strings.TrimSuffix(strings.TrimSuffix(host, ":80"), ":443")
}
