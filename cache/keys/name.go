package keys

import (
	"net/url"
	"strings"

	"weir/proxy"
)

// A name is a path with the way in which it is written. Most are the canonical path itself: it
// goes upstream as url.URL escapes it. A special one is "%" and the path as its viewer wrote it.

// NameOf returns the name of a request's URL.Path and URL.RawPath.
func NameOf(path, raw string) string {
	if raw == "" {
		return path
	}
	return "%" + raw
}

// NameIn returns the name of what a URL refers to; its error is that of proxy.CleanPath.
func NameFromURL(u *url.URL) (name string, err error) {
	path, err := proxy.CleanHTTPPath(u.EscapedPath())
	return NameOf(path, proxy.RawPath(u, path)), err
}

// Special reports whether a name is a path as it was written, behind a percent sign, and not the canonical one.
func IsRaw(name string) bool { return strings.HasPrefix(name, "%") }

// PathOf is the canonical path of a name.
func PathOf(name string) string {
	if !IsRaw(name) {
		return name
	}
	path, _ := proxy.CleanHTTPPath(name[1:]) // nothing else has become a name
	return path
}

// URLOf is the URL of a name as a request has it.
func URLOf(name string) *url.URL {
	if IsRaw(name) {
		return &url.URL{Path: PathOf(name), RawPath: name[1:]}
	}
	return &url.URL{Path: name}
}

// BaseOf is the URL that what stands in a playlist of that name is relative to.
func BaseOf(name string) *url.URL {
	u := URLOf(name)
	if IsRaw(name) {
		proxy.SetPath(u, name[1:])
		u.Opaque = ""
	}
	return u
}

// Written returns a URI of a playlist as players ask for it: what stands there is escaped only
// where it has to be (WHATWG URL, path percent-encode set).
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

// PlaceOf is what the ids of all spellings of a path have in common: that path, as by OfPath.
func CanonicalPath(id string) string {
	name, _, _ := strings.Cut(TrimHost(id), "?")
	if IsRaw(name) {
		return EscapePath(PathOf(name))
	}
	return name
}

// Alike reports whether two ids mean the same, but for how they are written.
func Equivalent(a, b string) bool {
	_, x, _ := strings.Cut(a, "?")
	_, y, _ := strings.Cut(b, "?")
	return HostPrefix(a) == HostPrefix(b) && CanonicalPath(a) == CanonicalPath(b) && NormalizeQuery(x) == NormalizeQuery(y)
}

// Shown is an id as operators read it, and may purge it by.
func Display(id string) string {
	host := HostPrefix(id)
	return strings.TrimSuffix(host, "\x00") + strings.TrimPrefix(id[len(host):], "%")
}
