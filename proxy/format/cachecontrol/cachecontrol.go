// Package cachecontrol restricts what caches downstream, such as those of a CDN, may do with HTTP responses.
package cachecontrol

import (
	"bytes"
	"maps"
	"net/http"
	"strings"
	"time"
)

// Headers lists the common response headers that decide whether, how long and for whom caches keep a response.
var Headers = []string{"Cache-Control", "Cdn-Cache-Control", "Expires", "Set-Cookie", "Surrogate-Control", "Vary"}

// Has reports whether the Cache-Control of h has a directive.
func Has(h http.Header, directive string) bool {
	return has([]byte(strings.Join(h["Cache-Control"], ",")), directive)
}

func has(directives []byte, directive string) bool {
	for d := range bytes.SplitSeq(directives, []byte(",")) {
		if name, _, _ := bytes.Cut(d, []byte("=")); is(bytes.TrimSpace(name), directive) {
			return true
		}
	}
	return false
}

// IsFromLowerTier reports whether the last proxy of a request was a Weir, of any release. CDNs add themselves to Via or
// to CDN-Loop (RFC 8586).
func IsFromLowerTier(h http.Header) bool {
	via := strings.Join(h["Via"], ",")
	_, name, _ := strings.Cut(strings.TrimSpace(via[strings.LastIndexByte(via, ',')+1:]), " ")
	return strings.HasPrefix(name, "weir-") && h["Cdn-Loop"] == nil
}

// MayBePersonalEncoded reports whether header lines with canonical names set a cookie or have the directive private.
func MayBePersonalEncoded(lines []byte) bool {
	for line := range bytes.Lines(lines) {
		directives, isCacheControl := bytes.CutPrefix(line, []byte("Cache-Control:"))
		if isCacheControl && has(directives, "private") || bytes.HasPrefix(line, []byte("Set-Cookie:")) {
			return true
		}
	}
	return false
}

// MarkPrivate restricts a response to the client's own cache (RFC 9111 §5.2.2.7). It does not write to the slices of
// h, which a cached object may share.
func MarkPrivate(h http.Header) {
	maps.DeleteFunc(h, func(name string, _ []string) bool { return IsForSharedCaches(name) })
	h["Cache-Control"] = []string{string(appendPrivate(nil, []byte(strings.Join(h["Cache-Control"], ","))))}
}

// MarkPrivateEncoded is MarkPrivate for an HTTP/1.1 header with canonical names, including its empty line. It
// overwrites header, and allocates only if that has no room.
func MarkPrivateEncoded(header []byte) []byte {
	directives, kept := make([]byte, 0, 128), header[:0]
	for line := range bytes.Lines(header[:len(header)-len("\r\n")]) {
		name, value, _ := bytes.Cut(line, []byte(":"))
		if string(name) == "Cache-Control" {
			directives = append(append(directives, value...), ',')
		} else if !IsForSharedCaches(string(name)) {
			kept = append(kept, line...)
		}
	}
	kept = append(kept, "Cache-Control: "...)
	return append(appendPrivate(kept, directives), "\r\n\r\n"...)
}

// IsForSharedCaches reports whether some shared caches prefer a header to Cache-Control: the targeted fields of RFC
// 9213, and those of Fastly, Akamai and nginx.
func IsForSharedCaches(name string) bool {
	switch name {
	case "Surrogate-Control", "Edge-Control", "X-Accel-Expires":
		return true
	}
	return strings.HasSuffix(name, "-Cache-Control")
}

// appendPrivate appends the private form of a Cache-Control value to b. It omits public and s-maxage, which let some
// caches ignore private.
func appendPrivate(b, directives []byte) []byte {
	const separator = ", "
	last := "private"
	for len(directives) > 0 {
		var d []byte
		d, directives, _ = bytes.Cut(directives, []byte(","))
		d = bytes.TrimSpace(d)
		name, _, _ := bytes.Cut(d, []byte("="))
		switch {
		case len(d) == 0, is(d, "private"), is(name, "public"), is(name, "s-maxage"):
		case is(d, "no-store"):
			last = "no-store"
		default:
			b = append(append(b, d...), separator...)
		}
	}
	return append(b, last...)
}

func is(directive []byte, name string) bool { return bytes.EqualFold(directive, []byte(name)) }

// FileAge returns the time since the last change of a response's file, by the origin's own clock.
func FileAge(h http.Header) (age time.Duration, ok bool) {
	modified, err1 := http.ParseTime(h.Get("Last-Modified"))
	date, err2 := http.ParseTime(h.Get("Date"))
	if err1 != nil || err2 != nil {
		return 0, false
	}
	return max(0, date.Sub(modified)), true
}
