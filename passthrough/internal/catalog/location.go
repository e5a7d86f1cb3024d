package catalog

import (
	"net/http"
	"net/url"
	"strings"

	"weir/proxy"
)

// RewriteLocation turns Location and Content-Location headers that point to the origin into paths on the edge, without
// the origin's base path. Other URLs are unchanged. host is the Host header that was sent to the origin, or empty for
// its address.
func (c *Entry) RewriteLocation(h http.Header, host string) {
	for _, name := range []string{"Location", "Content-Location"} {
		if v := h[name]; len(v) > 0 && v[0] != "" {
			h.Set(name, localURL(v[0], c.URL, host))
		}
	}
}

func localURL(raw string, base *url.URL, host string) string {
	u, err := url.Parse(raw)
	if err != nil || u.Opaque != "" || u.Host == "" && !strings.HasPrefix(u.Path, "/") {
		return raw // not an HTTP URL, or relative to the request
	}
	if u.Host != "" && !isSameServer(u, base) && !strings.EqualFold(u.Host, host) {
		return raw
	}
	prefix := strings.TrimSuffix(base.EscapedPath(), "/")
	rest, ok := strings.CutPrefix(u.EscapedPath(), prefix)
	if !ok || rest != "" && rest[0] != '/' {
		return raw // outside the base path, so not reachable through the edge
	}
	// Use exactly one leading slash, because two would start a host name.
	local := &url.URL{RawQuery: u.RawQuery, ForceQuery: u.ForceQuery, Fragment: u.Fragment, RawFragment: u.RawFragment}
	return "/" + strings.TrimLeft(rest, "/") + local.String()
}

func isSameServer(u, base *url.URL) bool {
	scheme := u.Scheme
	if scheme == "" {
		scheme = base.Scheme
	}
	return strings.EqualFold(u.Hostname(), base.Hostname()) && portOf(u, scheme) == portOf(base, base.Scheme)
}

func portOf(u *url.URL, scheme string) string {
	if p := u.Port(); p != "" {
		return p
	}
	return proxy.Schemes[scheme].Port
}
