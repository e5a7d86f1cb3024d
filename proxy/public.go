package proxy

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weir/proxy/format/pathtoken"
)

// ForwardedURL describes the URL that a viewer requested from a trusted reverse proxy. A field is empty if the proxy
// did not report it, or reported a malformed value.
type ForwardedURL struct {
	Scheme string // "http" or "https"
	Host   string // host or host:port
	Prefix string // the path that the proxy removed: percent-encoded, with a leading slash and no trailing one
}

// IsHTTPS reports whether the viewer's URL has the scheme https, which a reverse proxy may have terminated.
func (v *Viewer) IsHTTPS() bool {
	return v.Forwarded.Scheme == "https" || v.Forwarded.Scheme == "" && v.Secure
}

// PublicURL returns the absolute URL at which the client of r reaches path, a decoded path on this edge. The client
// chooses the host, so a response that contains the URL must not be stored in a shared cache.
func PublicURL(r *http.Request, path string) *url.URL {
	v := ViewerFrom(r.Context())
	u := &url.URL{Scheme: "http", Host: cmp.Or(v.Forwarded.Host, r.Host), Path: path}
	if v.IsHTTPS() || v.Forwarded.Scheme == "" && r.TLS != nil {
		u.Scheme = "https"
	}
	if prefix, err := url.PathUnescape(v.Forwarded.Prefix); err == nil && prefix != "" {
		u.Path, u.RawPath = prefix+path, v.Forwarded.Prefix+u.EscapedPath()
	}
	return u
}

// SignedURL is PublicURL with a token, in the form that links to this edge have. token may be empty.
func SignedURL(r *http.Request, path, token string) *url.URL {
	u, v := PublicURL(r, path), ViewerFrom(r.Context())
	if token == "" || v.Taken == nil || len(v.Taken.Parameters) == 0 {
		return u
	}
	if v.Taken.InPath && !v.HasRequestGrant() { // a forward auth service gets only the query
		pathtoken.Insert(u, v.Forwarded.Prefix, token)
	} else {
		u.RawQuery = v.Taken.Parameters[0] + "=" + url.QueryEscape(token)
	}
	return u
}

// CredentialQuery returns the parameters of the request's query that admission control has consumed, such as
// "token=x". A link or a redirect to another path on this edge needs them again.
func (v *Viewer) CredentialQuery() string {
	if v.Taken == nil {
		return ""
	}
	_, query, _ := strings.Cut(v.Target, "?")
	return strings.Join(slices.DeleteFunc(strings.Split(query, "&"), func(pair string) bool {
		return !hasName(pair, v.Taken.Parameters)
	}), "&")
}

// IsOwnOrigin reports whether a URL with the given scheme, host and port leads where the viewer's own request went. An
// empty scheme is that of the request.
func (v *Viewer) IsOwnOrigin(scheme, host string) bool {
	own, port := "http", ":80"
	if v.IsHTTPS() {
		own, port = "https", ":443"
	}
	ownHost := strings.TrimSuffix(cmp.Or(v.Forwarded.Host, v.Host), port)
	host = strings.TrimSuffix(host, port)
	isSameHost := len(host) == len(ownHost) && strings.EqualFold(host, ownHost) // so no Unicode case folding
	return ownHost != "" && isSameHost && (scheme == "" || scheme == own)
}
