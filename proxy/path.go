package proxy

import (
	"errors"
	"net/url"
	"path"
	"strings"
	"unicode/utf8"

	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
)

// maxPath is the maximum length of a path in bytes.
const maxPath = 1024

var errPath = errors.New("invalid path")

// CleanPath returns the canonical form of a percent-encoded request path: decoded once, rooted, and without empty
// segments, "." segments or a trailing slash. All of Weir compares and requests paths in this form.
//
// It rejects paths that two servers could interpret differently: those with an encoded slash, a backslash, a ".."
// segment, control characters or more than 1024 bytes. Any character set is allowed, except for overlong UTF-8 that a
// lax decoder would read as a delimiter.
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
	return strings.HasPrefix(p, "/") && path.Clean(p) == p && !hasDotDot(p) &&
		(utf8.ValidString(p) || !hasOverlongDelimiter(p))
}

func isControl(r rune) bool { return r < ' ' || r == 0x7f }

// hasDotDot reports whether p has a ".." segment. That includes "..;x", because some servers strip path parameters.
func hasDotDot(p string) bool {
	for s := range strings.SplitSeq(p, "/") {
		if name, _, _ := strings.Cut(s, ";"); name == ".." {
			return true
		}
	}
	return false
}

// overlongDecoder decodes the overlong UTF-8 forms of slash, backslash and dot. RFC 3629 §10 forbids them, but some
// decoders accept them.
var overlongDecoder = strings.NewReplacer("\xc0\xaf", "/", "\xe0\x80\xaf", "/", "\xf0\x80\x80\xaf", "/",
	"\xc1\x9c", "/", "\xe0\x81\x9c", "/", "\xf0\x80\x81\x9c", "/",
	"\xc0\xae", ".", "\xe0\x80\xae", ".", "\xf0\x80\x80\xae", ".")

// hasOverlongDelimiter reports whether decoding overlong UTF-8 would add separators or dot segments to p.
func hasOverlongDelimiter(p string) bool {
	q := overlongDecoder.Replace(p)
	return q != p && (strings.Count(q, "/") != strings.Count(p, "/") || hasDotDot(q) || strings.Contains(q+"/", "/./"))
}

// CleanHTTPPath is like CleanPath, for HTTP. It keeps a trailing slash, by which origins distinguish directories from
// files. It accepts an encoded slash, which object stores allow in names, and treats it as a separator.
func CleanHTTPPath(escaped string) (string, error) {
	p, err := CleanPath(encodedSlash.Replace(escaped))
	if err == nil && p != "/" && strings.HasSuffix(escaped, "/") {
		p += "/"
	}
	return p, err
}

var encodedSlash = strings.NewReplacer("%2F", "/", "%2f", "/")

// RequestTarget returns the canonical path and the query of an RTSP request. For SETUP it removes the trackID control
// from the path, or from the query, where ffmpeg puts it.
func RequestTarget(req *wire.Request) (path, query string, err error) {
	u, err := req.Target()
	if err != nil || u.Opaque != "" { // "rtsp:cam" has no path to check
		return "", "", errPath
	}
	escaped, query := u.EscapedPath(), u.RawQuery
	if req.Method == "SETUP" {
		escaped, _, _ = sdp.SplitTrack(escaped)
		query, _, _ = sdp.SplitTrack(query)
	}
	path, err = CleanPath(escaped)
	return path, strings.TrimSuffix(query, "/"), err // ffmpeg appends a slash to the base URL
}

// Redact formats u without its userinfo and query, for logs.
func Redact(u *url.URL) string {
	if u == nil {
		return ""
	}
	r := url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}
	return r.String()
}
