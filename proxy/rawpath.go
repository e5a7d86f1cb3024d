package proxy

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"
)

// PathHeader is the response header in which an edge reports to a peer the path that was requested, as OriginalPath
// returns it.
const PathHeader = "Weir-Path"

// OriginalPath returns the path to send upstream, exactly as the viewer wrote it. Unlike url.URL.EscapedPath, it uses
// u.RawPath even if that is not an encoding of u.Path. The two may differ, because u.Path has been cleaned.
func OriginalPath(u *url.URL) string {
	if u.RawPath != "" {
		return u.RawPath
	}
	return cmp.Or(u.EscapedPath(), "/")
}

// RawPath returns the value of URL.RawPath for a viewer's request whose canonical path is clean. That is the path as
// received, or "" if encoding clean gives the same. RawPath escapes bytes that are invalid in a URL (RFC 3986 §2),
// because some servers stop reading at a bare "#".
func RawPath(received *url.URL, clean string) string {
	original := received.RawPath
	if original == "" {
		original = received.EscapedPath()
	}
	if strings.ContainsFunc(original, needsEscape) {
		var b strings.Builder
		for i := range len(original) {
			if needsEscape(rune(original[i])) {
				fmt.Fprintf(&b, "%%%02X", original[i])
			} else {
				b.WriteByte(original[i])
			}
		}
		original = b.String()
	}
	if original == "" || original == (&url.URL{Path: clean}).EscapedPath() {
		return ""
	}
	return original
}

func needsEscape(r rune) bool { return r <= ' ' || r == '#' || r >= 0x7f }

// SetPath sets the path of u so that an http.Transport sends original byte for byte. The exception is a path that
// starts with two slashes, which url.URL may escape.
func SetPath(u *url.URL, original string) {
	u.Path, u.RawPath, u.Opaque = original, original, ""
	if p, err := url.PathUnescape(original); err == nil {
		u.Path = p
	}
	if u.EscapedPath() != original && !strings.HasPrefix(original, "//") { // in Opaque, "//" would start a host
		u.Opaque = original
	}
}
