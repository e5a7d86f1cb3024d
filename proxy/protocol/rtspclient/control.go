package rtspclient

import (
	"net/url"
	"strings"

	"weir/proxy/format/wire"
)

// baseURLs returns the aggregate control URL and the base URL of the tracks, from the response to a DESCRIBE of
// requestURL (RFC 2326 §C.1.1). As in ffmpeg and live555, an absolute session-level control is also the base of the
// tracks.
func baseURLs(requestURL string, res *wire.Response) (session, tracks string) {
	base := requestURL
	for _, name := range []string{"Content-Base", "Content-Location"} {
		if b := res.Header.Get(name); b != "" {
			base = b
			break
		}
	}
	if !isAbsolute(base) {
		base = resolveReference(requestURL, base)
	}
	control := sessionControl(res.Body)
	session = resolveControl(base, control)
	if isAbsolute(control) {
		return session, session
	}
	return session, base
}

// resolveControl returns the URL for an a=control value. A relative control is appended to base after one slash, even
// after a query. That is not RFC 3986, but players do it and servers expect it.
func resolveControl(base, control string) string {
	switch {
	case control == "" || control == "*":
		return base
	case isAbsolute(control):
		return control
	}
	return strings.TrimRight(base, "/") + "/" + strings.TrimLeft(control, "/")
}

// rootedControl returns the URL for an a=control value that starts with a slash, resolved by RFC 3986 §5.2 as GStreamer
// does: its path replaces that of base. It returns "" for other values.
func rootedControl(base, control string) string {
	if !strings.HasPrefix(control, "/") {
		return ""
	}
	return resolveReference(base, control)
}

func isAbsolute(s string) bool {
	scheme, _, ok := strings.Cut(s, "://")
	return ok && (strings.EqualFold(scheme, "rtsp") || strings.EqualFold(scheme, "rtsps"))
}

// resolveReference resolves a relative URL against requestURL. It returns requestURL if either is invalid.
func resolveReference(requestURL, ref string) string {
	a, err := url.Parse(requestURL)
	if err != nil {
		return requestURL
	}
	r, err := url.Parse(ref)
	if err != nil {
		return requestURL
	}
	return a.ResolveReference(r).String()
}

// sessionControl returns the session-level a=control of an SDP.
func sessionControl(body []byte) string {
	for line := range strings.Lines(string(body)) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "m=") {
			break
		}
		if c, ok := strings.CutPrefix(line, "a=control:"); ok {
			return strings.TrimSpace(c)
		}
	}
	return ""
}

// isSendable reports whether u can be used in a request line, which allows no spaces or control characters.
func isSendable(u string) bool {
	return !strings.ContainsFunc(u, func(r rune) bool { return r <= ' ' || r == 0x7f })
}
