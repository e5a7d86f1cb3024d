package outcome

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf16"

	"weir/proxy"
)

// Sizes in bytes. Longer text of a client is cut off.
const (
	usualLine = 512
	maxPath   = 1024
	maxText   = 256
	maxName   = 64 // a method, or a CMCD session ID
)

func clip(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "") + "…"
}

func (r *Record) path() string { return proxy.RedactPath(clip(r.Viewer.LoggedPath(), maxPath)) }

// AppendJSON appends the record as one line of JSON, without queries and credentials.
func (r *Record) AppendJSON(b []byte) []byte {
	b = append(b, `{"time":"`...)
	b = appendTime(b, r.Start)
	b = append(b, `","viewer":"`...)
	b = append(r.Viewer.Addr.AppendTo(b), '"')
	b = appendOptional(b, `,"user":`, clip(r.Viewer.Subject, maxText))
	b = appendQuoted(append(b, `,"protocol":`...), r.Protocol)
	b = appendQuoted(append(b, `,"method":`...), clip(r.Method, maxName))
	b = appendQuoted(append(b, `,"path":`...), r.path())
	b = strconv.AppendInt(append(b, `,"status":`...), int64(r.Status), 10)
	b = strconv.AppendInt(append(b, `,"bytes":`...), r.Bytes, 10)
	b = appendSeconds(append(b, `,"duration_s":`...), time.Since(r.Start))
	b = appendOptional(b, `,"cache":`, string(r.Cache))
	b = appendOptional(b, `,"result":`, string(r.result))
	b = appendOptional(b, `,"reason":`, string(r.Reason))
	b = appendOptional(b, `,"detail":`, r.detail())
	b = append(r.ID.AppendTo(append(b, `,"request_id":"`...)), '"')
	b = appendOptional(b, `,"edge":`, r.edge)
	b = r.upstream.appendJSON(b)
	b = r.appendClient(b)
	return append(b, "}\n"...)
}

func (u *upstream) appendJSON(b []byte) []byte {
	if u.isPeer {
		b = appendOptional(b, `,"peer":`, u.name)
	} else {
		b = appendOptional(b, `,"origin":`, u.name)
	}
	if u.wait > 0 || u.attempts > 0 {
		b = appendSeconds(append(b, `,"upstream_s":`...), u.wait)
		b = strconv.AppendInt(append(b, `,"attempts":`...), int64(u.attempts), 10)
	}
	return b
}

// appendClient appends what the client says about itself.
func (r *Record) appendClient(b []byte) []byte {
	if r.Viewer.Peer {
		b = append(b, `,"from_peer":true`...)
	}
	b = appendOptional(b, `,"referer":`, clip(pageOf(r.Referer), maxText))
	b = appendOptional(b, `,"user_agent":`, clip(r.Viewer.UserAgent, maxText))
	data := r.cmcd()
	b = appendOptional(b, `,"cmcd_sid":`, clip(data.session, maxName))
	if data.isStarved {
		b = append(b, `,"cmcd_bs":true`...)
	}
	return b
}

// pageOf returns a Referer without the parts that may hold credentials.
func pageOf(referer string) string {
	referer, _, _ = strings.Cut(referer, "?")
	referer, _, _ = strings.Cut(referer, "#")
	scheme, rest, _ := strings.Cut(referer, "//")
	authority, _, _ := strings.Cut(rest, "/")
	if i := strings.LastIndexByte(authority, '@'); i >= 0 {
		referer = scheme + "//" + rest[i+1:]
	}
	return proxy.RedactPath(referer)
}

// A formattedSecond is the start of the times within one second, up to the decimal point.
type formattedSecond struct {
	unix int64
	text string
}

var lastSecond atomic.Pointer[formattedSecond]

// appendTime appends t in the format of RFC 3339, in UTC and with milliseconds.
func appendTime(b []byte, t time.Time) []byte {
	second := lastSecond.Load()
	if second == nil || second.unix != t.Unix() {
		second = &formattedSecond{t.Unix(), t.UTC().Format("2006-01-02T15:04:05")}
		lastSecond.Store(second)
	}
	return append(appendFraction(append(b, second.text...), int64(t.Nanosecond())/1e6, 1e3), 'Z')
}

func appendSeconds(b []byte, d time.Duration) []byte {
	micros := max(d+time.Microsecond/2, 0).Microseconds()
	return appendFraction(strconv.AppendInt(b, micros/1e6, 10), micros%1e6, 1e6)
}

// appendFraction appends a decimal point and the digits of n/scale. scale is a power of ten above n.
func appendFraction(b []byte, n, scale int64) []byte {
	point := len(b)
	b = strconv.AppendInt(b, scale+n, 10)
	b[point] = '.' // in place of the leading 1
	return b
}

// appendOptional appends a key, which has its punctuation, and a string. It omits both if the string is empty.
func appendOptional(b []byte, key, s string) []byte {
	if s == "" {
		return b
	}
	return appendQuoted(append(b, key...), s)
}

// appendQuoted appends s as a JSON string. Unlike encoding/json, it also escapes the C1 and bidirectional controls,
// which a terminal would obey.
func appendQuoted(b []byte, s string) []byte {
	b = append(b, '"')
	if isPlainASCII(s, `"\`) {
		return append(append(b, s...), '"')
	}
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		case unicode.IsPrint(r):
			b = append(b, string(r)...)
		default:
			for _, unit := range utf16.AppendRune(nil, r) {
				b = fmt.Appendf(b, `\u%04x`, unit)
			}
		}
	}
	return append(b, '"')
}

// AppendCommon appends the record in the Common Log Format.
func (r *Record) AppendCommon(b []byte) []byte {
	b = r.Viewer.Addr.Addr().AppendTo(b)
	b = appendEscaped(append(b, " - "...), clip(r.Viewer.Subject, maxText))
	b = r.Start.AppendFormat(append(b, " ["...), "02/Jan/2006:15:04:05 -0700")
	b = appendEscaped(append(b, `] "`...), clip(r.Method, maxName))
	b = appendEscaped(append(b, ' '), r.path())
	b = append(append(append(b, ' '), r.Protocol...), `" `...)
	b = strconv.AppendInt(b, int64(r.Status), 10)
	b = strconv.AppendInt(append(b, ' '), r.Bytes, 10)
	return append(b, '\n')
}

// appendEscaped appends s with spaces and quotes percent-encoded, or "-" if s is empty.
func appendEscaped(b []byte, s string) []byte {
	switch {
	case s == "":
		return append(b, '-')
	case isPlainASCII(s, ` "\`):
		return append(b, s...)
	}
	return append(b, strings.TrimPrefix((&url.URL{Path: "/" + s}).EscapedPath(), "/")...)
}

// isPlainASCII reports whether s is printable ASCII and has none of the bytes in without.
func isPlainASCII(s, without string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	for i := range len(without) {
		if strings.IndexByte(s, without[i]) >= 0 {
			return false
		}
	}
	return true
}
