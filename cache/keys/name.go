package keys

import (
	"net/url"
	"strings"

	"weir/proxy"
)

// A name is a path together with its spelling. Usually it is the decoded canonical path, which url.URL escapes on the
// way upstream. If the client spelled the path differently, the name is raw: "%" followed by the path exactly as
// received.

// NameOf returns the form of a request path that cache keys use (its name), given URL.Path and URL.RawPath.
func NameOf(path, raw string) string {
	if raw == "" {
		return path
	}
	return "%" + raw
}

// NameFromURL returns the path of u in the form that cache keys use (see NameOf). It fails if proxy.CleanHTTPPath
// rejects the path.
func NameFromURL(u *url.URL) (name string, err error) {
	path, err := proxy.CleanHTTPPath(u.EscapedPath())
	return NameOf(path, proxy.RawPath(u, path)), err
}

// IsRaw reports whether name holds the client's own spelling instead of the canonical path.
func IsRaw(name string) bool { return strings.HasPrefix(name, "%") }

// PathOf converts a name, as returned by NameOf, to the decoded canonical path.
func PathOf(name string) string {
	if !IsRaw(name) {
		return name
	}
	path, _ := proxy.CleanHTTPPath(name[1:]) // the path was validated when the name was made
	return path
}

// URLOf converts a name, as returned by NameOf, to the URL to request from the origin.
func URLOf(name string) *url.URL {
	if IsRaw(name) {
		return &url.URL{Path: PathOf(name), RawPath: name[1:]}
	}
	return &url.URL{Path: name}
}

// BaseOf returns the base URL for resolving relative URIs in the playlist with the given name.
func BaseOf(name string) *url.URL {
	u := URLOf(name)
	if IsRaw(name) {
		proxy.SetPath(u, name[1:])
		u.Opaque = ""
	}
	return u
}

// EscapeURI escapes a playlist URI as players do when they request it: only the characters in the path percent-encode
// set of the WHATWG URL standard.
func EscapeURI(uri string) string {
	const digits = "0123456789ABCDEF"
	if !strings.ContainsFunc(uri, needsEscape) {
		return uri
	}
	b := make([]byte, 0, len(uri)+16)
	for i := range len(uri) {
		if c := uri[i]; needsEscape(rune(c)) {
			b = append(b, '%', digits[c>>4], digits[c&15])
		} else {
			b = append(b, c)
		}
	}
	return string(b)
}

func needsEscape(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune("\"<>^`{}", r) }

// CanonicalPath returns the path of a cache key ID in a form that does not depend on how the client percent-encoded it.
// The result is escaped by EscapePath.
func CanonicalPath(id string) string {
	name, _, _ := strings.Cut(TrimHost(id), "?")
	if IsRaw(name) {
		return EscapePath(PathOf(name))
	}
	return name
}

// Equivalent reports whether two IDs differ only in percent-encoding or in the order of query parameters.
func Equivalent(a, b string) bool {
	_, x, _ := strings.Cut(a, "?")
	_, y, _ := strings.Cut(b, "?")
	return HostPrefix(a) == HostPrefix(b) && CanonicalPath(a) == CanonicalPath(b) &&
		NormalizeQuery(x) == NormalizeQuery(y)
}

// Display returns id as the admin API shows it.
func Display(id string) string {
	host := HostPrefix(id)
	return strings.TrimSuffix(host, "\x00") + strings.TrimPrefix(id[len(host):], "%")
}
