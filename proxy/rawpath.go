package proxy

import (
	"fmt"
	"net/url"
	"strings"
)

// WrittenField is the header in which an edge tells another for which path an answer is, as
// WrittenPath has it.
const PathHeader = "Weir-Path"

// WrittenPath returns the path of a request over HTTP as it goes upstream: byte for byte as
// its viewer wrote it. URL.RawPath has that where the path is not escaped as url.URL would do
// it, whether or not it is a spelling of URL.Path: that one is canonical.
func OriginalPath(u *url.URL) string {
	if u.RawPath != "" {
		return u.RawPath
	}
	if p := u.EscapedPath(); p != "" {
		return p
	}
	return "/"
}

// RawPath returns what URL.RawPath is to be for a viewer's request: its path as it came,
// and "" if clean, the canonical one, is written like that anyway. What has no place in a URL
// is escaped (RFC 3986 §2): behind a bare "#" some servers read nothing more.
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

// SetPath makes u the URL of a path exactly as it is written, for an http.Transport. Only
// where two slashes begin it, what url.URL would escape is escaped.
func SetPath(u *url.URL, original string) {
	u.Path, u.RawPath, u.Opaque = original, original, ""
	if p, err := url.PathUnescape(original); err == nil {
		u.Path = p
	}
	if u.EscapedPath() != original && !strings.HasPrefix(original, "//") { // which would name a host in Opaque
		u.Opaque = original
	}
}
