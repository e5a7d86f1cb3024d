package admission

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/format/playlist"
)

const (
	// Browsers limit a cookie's name plus value, and its path, to these sizes in bytes (draft-ietf-httpbis-rfc6265bis
	// §5.6).
	maxCookie     = 4096
	maxCookiePath = 1024
)

// cookieFor returns a cookie that holds the viewer's token, so that the player sends it with segment requests. It
// returns nil if there is no token, the viewer already has the cookie, or the request is not for a playlist or page.
func cookieFor(name string, v *proxy.Viewer, k playlist.Kind) *http.Cookie {
	if name == "" || !k.IsManifest() && k != playlist.Page {
		return nil
	}
	g, ok := v.Grant.(*credentials.Grant)
	if !ok || g == nil || g.Token == "" || g.Path == "" || credentials.TokenFromCookie(v.Cookie, name) == g.Token {
		return nil
	}
	c := &http.Cookie{
		Name: name, Value: g.Token, Path: requestedCookiePath(v, g.Path), Expires: g.Until, HttpOnly: true,
		SameSite: http.SameSiteLaxMode,
	}
	if v.IsHTTPS() { // allows playback with credentials from other sites
		c.Secure, c.SameSite = true, http.SameSiteNoneMode
	}
	if !fitsCookie(name, g.Token) || c.Valid() != nil {
		return nil
	}
	return c
}

// twinOf returns the token cookie of v for the path as browsers escape it, or nil if c has that. A page may have
// absolute URLs that are not escaped like its link.
func twinOf(c *http.Cookie, v *proxy.Viewer) *http.Cookie {
	twin := *c
	twin.Path = cookiePath(v.Grant.(*credentials.Grant).Path)
	if twin.Path == c.Path {
		return nil
	}
	return &twin
}

func fitsCookie(name, value string) bool { return len(name)+len(value) <= maxCookie }

// requestedCookiePath returns the path of a cookie for a canonical path. Clients match cookie paths as text, and
// relative URIs inherit the escapes of the link, so it is escaped as in the request of v.
func requestedCookiePath(v *proxy.Viewer, path string) string {
	escaped, ok := escapedAsRequested(v, path)
	isInvalid := func(r rune) bool { return r <= ' ' || r > '~' || r == ';' }
	if !ok || len(escaped) > maxCookiePath || strings.ContainsFunc(escaped, isInvalid) {
		return cookiePath(path)
	}
	return escaped
}

// escapedAsRequested returns the leading segments of the path that v requests, if they decode to a canonical path.
func escapedAsRequested(v *proxy.Viewer, path string) (escaped string, ok bool) {
	requested, end := v.EscapedPath(), 0
	for range strings.Count(path, "/") {
		next := strings.IndexByte(requested[end+1:], '/')
		if next < 0 {
			return "", false
		}
		end += 1 + next
	}
	decoded, err := url.PathUnescape(requested[:end])
	return requested[:end], err == nil && decoded == path
}

// optionallyEscaped has the characters that some URL encoders escape, and others keep.
const optionallyEscaped = "!$&'()*+,;=:@[]|"

// hasAmbiguousEscapes reports whether the link, a reverse proxy and the URIs of a manifest may disagree on how a
// canonical path is escaped, so that no cookie matches them all.
func hasAmbiguousEscapes(v *proxy.Viewer, path string) bool {
	if strings.ContainsAny(path, optionallyEscaped) {
		return true
	}
	escaped, ok := escapedAsRequested(v, path)
	return ok && escaped != percentEncode(path)
}

// cookiePath encodes a canonical path as browsers do in requests. It stops before a segment that a cookie cannot hold,
// which widens the cookie's scope, but not that of its token.
func cookiePath(path string) string {
	var b strings.Builder
	for part := range strings.SplitSeq(strings.Trim(path, "/"), "/") {
		part = percentEncode(part)
		if part == "" || strings.Contains(part, ";") || b.Len()+1+len(part) > maxCookiePath {
			break
		}
		b.WriteString("/" + part)
	}
	if b.Len() == 0 {
		return "/"
	}
	return b.String()
}

// percentEncode escapes the path percent-encode set of the URL Standard §1.3, characters that are invalid in URLs, and
// the percent sign, since canonical paths are decoded.
func percentEncode(s string) string {
	const digits = "0123456789ABCDEF"
	needsEscape := func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune("\"#%<>?\\^`{}", r) }
	if !strings.ContainsFunc(s, needsEscape) {
		return s
	}
	var b strings.Builder
	for i := range len(s) {
		if c := s[i]; needsEscape(rune(c)) {
			b.Write([]byte{'%', digits[c>>4], digits[c&15]})
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// setCookie adds a cookie to a response and marks it private. Existing header slices may be shared with the cache, so
// they are copied instead of appended to.
func setCookie(h http.Header, c *http.Cookie) {
	h["Set-Cookie"] = append(slices.Clip(h["Set-Cookie"]), c.String())
	cachecontrol.MarkPrivate(h)
}
