package admission

import (
	"net/http"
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
		Name: name, Value: g.Token, Path: cookiePath(g.Path), Expires: g.Until, HttpOnly: true,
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

func fitsCookie(name, value string) bool { return len(name)+len(value) <= maxCookie }

// cookiePath encodes a canonical path as browsers do in requests, because they match cookie paths as text. It stops
// before a segment that a cookie cannot hold, which only widens the cookie's scope.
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
	var b strings.Builder
	for i := range len(s) {
		if c := s[i]; c <= ' ' || c >= 0x7f || strings.IndexByte("\"#%<>?\\^`{}", c) >= 0 {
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
