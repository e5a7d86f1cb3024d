package cachecontrol

import (
	"bytes"
	"net/http"
	"strconv"
	"time"
)

// ExpireBy keeps caches from serving a response after end, fresh or stale. It changes nothing if they would not, and
// does not write to the slices of h.
//
// A shortened lifetime counts from now, without Age, because some caches ignore that header. max-age is lowered too:
// an added s-maxage would let caches share responses that they otherwise must not (RFC 9111 §3.5).
func ExpireBy(h http.Header, end time.Time) {
	e, isTooLong := newExpiry(end), false
	for name, lines := range h {
		for _, line := range lines {
			isTooLong = isTooLong || (hasLifetime(name) && e.isOutlastedBy(name, []byte(line)))
		}
	}
	if !isTooLong {
		return
	}
	e.age = seconds([]byte(h.Get("Age")))
	for name, lines := range h {
		if hasLifetime(name) {
			h[name] = make([]string, len(lines))
			for i, line := range lines {
				h[name][i] = string(e.appendValue(nil, name, []byte(line)))
			}
		}
	}
	delete(h, "Age")
	h["Date"] = []string{e.now.UTC().Format(http.TimeFormat)}
}

// ExpireByEncoded is ExpireBy for an HTTP/1.1 header with canonical names, including its empty line. It may overwrite
// header, and allocates only if that is large or has no room.
func ExpireByEncoded(header []byte, end time.Time) []byte {
	e, isTooLong := newExpiry(end), false
	fields := header[:len(header)-len("\r\n")]
	for line := range bytes.Lines(fields) {
		name, value, _ := bytes.Cut(line, []byte(":"))
		if string(name) == "Age" {
			e.age = seconds(value)
		} else if hasLifetime(string(name)) && e.isOutlastedBy(string(name), bytes.TrimSpace(value)) {
			isTooLong = true
		}
	}
	if !isTooLong {
		return header
	}
	b := make([]byte, 0, 1024)
	for line := range bytes.Lines(fields) {
		name, value, _ := bytes.Cut(line, []byte(":"))
		if hasLifetime(string(name)) {
			b = append(append(b, name...), ": "...)
			b = append(e.appendValue(b, string(name), bytes.TrimSpace(value)), "\r\n"...)
		} else if string(name) != "Age" && string(name) != "Date" {
			b = append(b, line...)
		}
	}
	b = e.now.UTC().AppendFormat(append(b, "Date: "...), http.TimeFormat)
	return append(append(header[:0], b...), "\r\n\r\n"...)
}

func hasLifetime(name string) bool {
	return name == "Cache-Control" || name == "Expires" || IsForSharedCaches(name)
}

// An expiry limits the lifetimes in the header of one response.
type expiry struct {
	now, end  time.Time
	left, age int64 // in seconds
}

func newExpiry(end time.Time) expiry {
	now := time.Now()
	return expiry{now: now, end: end, left: int64(max(0, end.Sub(now)) / time.Second)}
}

// isOutlastedBy reports whether a field for which hasLifetime is true lets a cache serve the response after e.end.
func (e expiry) isOutlastedBy(name string, value []byte) bool {
	switch name {
	case "Expires":
		at, _ := http.ParseTime(string(value)) // an invalid one is in the past
		return at.After(e.end)
	case "X-Accel-Expires": // seconds, or @ and a Unix time
		if at, isTime := bytes.CutPrefix(value, []byte("@")); isTime {
			return seconds(at) > e.end.Unix()
		}
		return seconds(value) > e.left
	case "Edge-Control": // its durations have units
		return bytes.Contains(value, []byte("maxage"))
	}
	fresh, stale := lifetimes(value)
	return fresh+stale > e.left
}

// appendValue appends the limited value of a field for which hasLifetime is true.
func (e expiry) appendValue(b []byte, name string, value []byte) []byte {
	isSpecial := name == "Expires" || name == "X-Accel-Expires" || name == "Edge-Control"
	switch {
	case !isSpecial:
		return e.appendDirectives(b, value)
	case !e.isOutlastedBy(name, value):
		return append(b, value...)
	case name == "Expires":
		return e.end.UTC().AppendFormat(b, http.TimeFormat)
	case name == "Edge-Control":
		return append(b, "no-store"...)
	}
	return strconv.AppendInt(b, e.left, 10)
}

func (e expiry) appendDirectives(b, value []byte) []byte {
	limit := func(lifetime int64) int64 { return min(max(0, lifetime-e.age), e.left) }
	fresh, _ := lifetimes(value)
	separator := ""
	for d := range bytes.SplitSeq(value, []byte(",")) {
		b = append(b, separator...)
		separator = ","
		name, argument, _ := bytes.Cut(d, []byte("="))
		switch trimmed := bytes.TrimSpace(name); {
		case isFreshDirective(trimmed):
			b = strconv.AppendInt(append(append(b, name...), '='), limit(seconds(argument)), 10)
		case isStaleDirective(trimmed):
			b = strconv.AppendInt(append(append(b, name...), '='), min(seconds(argument), e.left-limit(fresh)), 10)
		default:
			b = append(b, d...)
		}
	}
	return b
}

// lifetimes returns the most seconds for which directives let a cache serve a response while it is fresh, and then
// while it is stale.
func lifetimes(directives []byte) (fresh, stale int64) {
	for d := range bytes.SplitSeq(directives, []byte(",")) {
		name, argument, _ := bytes.Cut(bytes.TrimSpace(d), []byte("="))
		if isFreshDirective(name) {
			fresh = max(fresh, seconds(argument))
		} else if isStaleDirective(name) {
			stale = max(stale, seconds(argument))
		}
	}
	return fresh, stale
}

func isFreshDirective(name []byte) bool { return is(name, "max-age") || is(name, "s-maxage") }

func isStaleDirective(name []byte) bool {
	return is(name, "stale-while-revalidate") || is(name, "stale-if-error")
}

// seconds returns the number that an argument begins with. In Surrogate-Control, more may follow.
func seconds(argument []byte) (n int64) {
	const limit = 1 << 40
	for _, c := range bytes.TrimLeft(argument, `" `) {
		if c < '0' || c > '9' {
			break
		}
		n = min(10*n+int64(c-'0'), limit)
	}
	return n
}
