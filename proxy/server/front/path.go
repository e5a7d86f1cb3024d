package front

import (
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"

	"weir/proxy"
)

// cleanPath returns two canonical forms of a request path: one for admission control, and one to request from the
// origin. Only the second keeps a trailing slash, by which origins distinguish a directory from a file.
func cleanPath(escaped string) (viewer, requested string, err error) {
	if isCanonical(escaped) {
		return strings.TrimSuffix(escaped, "/"), escaped, nil
	}
	requested, err = proxy.CleanHTTPPath(escaped)
	if viewer = requested; viewer != "/" {
		viewer = strings.TrimSuffix(viewer, "/")
	}
	return viewer, requested, err
}

// guardSlashes collapses the leading slashes of the raw path to send upstream (see [proxy.RawPath]), for a viewer with
// credentials. Some servers read //a/b as host a and path /b, and would serve a path that the credentials do not allow.
func guardSlashes(raw, path string) string {
	return proxy.RawPath(&url.URL{RawPath: "/" + leadingSlashes.ReplaceAllString(raw, "")}, path)
}

// hasLeadingSlashes reports whether a raw path begins with anything but one plain slash.
func hasLeadingSlashes(raw string) bool {
	mayMatch := strings.HasPrefix(raw, "//") || strings.HasPrefix(raw, "/%") || strings.HasPrefix(raw, "%")
	return mayMatch && len(leadingSlashes.FindString(raw)) > 1
}

// leadingSlashes matches the slashes at the start of a path, including percent-encoded ones.
var leadingSlashes = regexp.MustCompile(`^(/|%2[Ff])+`)

// isCanonical is a quick check that [proxy.CleanPath] would at most remove a trailing slash from path. It may return
// false for a canonical path.
func isCanonical(path string) bool {
	if len(path) < 2 || len(path) > 1024 || path[0] != '/' {
		return false
	}
	start := true // at the start of a segment
	for i := 1; i < len(path); i++ {
		switch x := path[i]; {
		case byteClasses[x]&inSegment != 0 || x == '.' && !start:
			start = false
		case x == '/' && !start:
			start = true
		default:
			return false
		}
	}
	return true
}

// isLegacyEncoding reports whether path is invalid only because it is not UTF-8. Such a path may be a file name in an
// older character set, so it does not count toward banning the client.
func isLegacyEncoding(path string) bool {
	if utf8.ValidString(path) {
		return false
	}
	_, err := proxy.CleanPath((&url.URL{Path: maskNonASCII(path)}).EscapedPath())
	return err == nil
}

// maskNonASCII replaces each non-ASCII character in path with an x. The second byte of a character may be a backslash,
// as in Shift JIS, but never a slash or a dot.
func maskNonASCII(path string) string {
	b := make([]byte, 0, len(path))
	for i := 0; i < len(path); i++ {
		if path[i] < utf8.RuneSelf {
			b = append(b, path[i])
			continue
		}
		b = append(b, 'x')
		if i+1 < len(path) && path[i+1] >= '@' {
			i++
		}
	}
	return string(b)
}
