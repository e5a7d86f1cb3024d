package proxy

import (
	"errors"
	"net/url"
	"path"
	"strings"
	"unicode/utf8"

	"weir/proxy/sdp"
	"weir/proxy/wire"
)

// maxPath bounds a path in bytes.
const maxPath = 1024

var errPath = errors.New("path not acceptable")

// CleanPath returns the one form of a viewer's path that everything compares
// and asks for: decoded once, rooted, without empty or dot segments and without
// a slash at the end ("/" itself aside). escaped is the path as it came, still
// percent-encoded.
//
// What two servers could read differently is refused rather than repaired: an
// encoded slash or backslash, a path that climbs, NUL and other controls, more
// than 1024 bytes. Names may be in any character set, but for what a careless decoder
// of UTF-8 takes for one of these.
func CleanPath(escaped string) (string, error) {
	low := strings.ToLower(escaped)
	if strings.Contains(low, "%2f") || strings.Contains(low, "%5c") {
		return "", errPath
	}
	p, err := url.PathUnescape("/" + strings.TrimPrefix(escaped, "/"))
	if err != nil || len(p) > maxPath || strings.Contains(p, `\`) || strings.ContainsFunc(p, isControl) {
		return "", errPath
	}
	if hasDotDot(p) || !utf8.ValidString(p) && hasOverlongDelimiter(p) {
		return "", errPath
	}
	return path.Clean(p), nil
}

// IsCleanPath reports whether a decoded path is in the form that CleanPath returns. Removing a file extension from a
// clean path can leave a dot segment behind.
func IsCleanPath(p string) bool {
	return strings.HasPrefix(p, "/") && path.Clean(p) == p && !hasDotDot(p) && (utf8.ValidString(p) || !hasOverlongDelimiter(p))
}

func isControl(r rune) bool { return r < ' ' || r == 0x7f }

// climbs reports whether a segment leads upwards, also for servers that take what stands
// behind a semicolon for a parameter.
func hasDotDot(p string) bool {
	for s := range strings.SplitSeq(p, "/") {
		if name, _, _ := strings.Cut(s, ";"); name == ".." {
			return true
		}
	}
	return false
}

// overlong are a slash, a backslash and a dot in more bytes than they need, which no
// decoder may accept (RFC 3629 §10) and some do.
var overlongDecoder = strings.NewReplacer("\xc0\xaf", "/", "\xe0\x80\xaf", "/", "\xf0\x80\x80\xaf", "/",
	"\xc1\x9c", "/", "\xe0\x81\x9c", "/", "\xf0\x80\x81\x9c", "/",
	"\xc0\xae", ".", "\xe0\x80\xae", ".", "\xf0\x80\x80\xae", ".")

// misleads reports whether such a decoder would find other segments in a path, or some that
// mean something.
func hasOverlongDelimiter(p string) bool {
	q := overlongDecoder.Replace(p)
	return q != p && (strings.Count(q, "/") != strings.Count(p, "/") || hasDotDot(q) || strings.Contains(q+"/", "/./"))
}

// CleanHTTPPath is CleanPath for what is asked for over HTTP. A slash at the end stays:
// origins tell a folder from a file by it. An encoded slash may be part of a name, as in
// object stores. Such a path is checked as if it were a slash, whatever the origin makes
// of it.
func CleanHTTPPath(escaped string) (string, error) {
	p, err := CleanPath(encodedSlash.Replace(escaped))
	if err == nil && p != "/" && strings.HasSuffix(escaped, "/") {
		p += "/"
	}
	return p, err
}

var encodedSlash = strings.NewReplacer("%2F", "/", "%2f", "/")

// RequestTarget is the canonical path and the query of what an RTSP request is
// about. SETUP names a track of it, as sdp.Edge numbers them: that is cut off,
// also behind the query, where ffmpeg puts it.
func RequestTarget(req *wire.Request) (path, query string, err error) {
	u, err := req.Target()
	if err != nil || u.Opaque != "" { // "rtsp:cam" has no path to be checked
		return "", "", errPath
	}
	escaped, query := u.EscapedPath(), u.RawQuery
	if req.Method == "SETUP" {
		escaped, _, _ = sdp.SplitTrack(escaped)
		query, _, _ = sdp.SplitTrack(query)
	}
	path, err = CleanPath(escaped)
	return path, strings.TrimSuffix(query, "/"), err // ffmpeg appends one to the base
}

// Redact returns u as text without its credentials and query, for logs.
func Redact(u *url.URL) string {
	if u == nil {
		return ""
	}
	r := url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}
	return r.String()
}
