package access

import (
	"encoding/json"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
)

// An entry is one line of the access log.
type entry struct {
	start    time.Time
	viewer   netip.AddrPort
	user     string // "" if anonymous
	method   string // PLAY for an RTSP session
	path     string // redacted when formatted
	protocol string // such as HTTP/1.1 or RTSP/1.0
	status   int
	bytes    int64 // body or media bytes
	cache    string
}

func newEntry(v *proxy.Viewer, protocol string) entry {
	return entry{
		start: time.Now(), viewer: v.Addr, user: v.Subject, method: v.Method, path: v.LoggedPath(), protocol: protocol,
	}
}

// appendJSON appends the entry as one line of JSON.
func (e *entry) appendJSON(b []byte) []byte {
	b = append(b, `{"time":"`...)
	b = e.start.UTC().AppendFormat(b, "2006-01-02T15:04:05.000Z")
	b = append(b, `","viewer":"`...)
	b = e.viewer.AppendTo(b)
	b = append(b, '"')
	if e.user != "" {
		b = appendQuoted(append(b, `,"user":`...), e.user)
	}
	b = appendQuoted(append(b, `,"protocol":`...), e.protocol)
	b = appendQuoted(append(b, `,"method":`...), e.method)
	b = appendQuoted(append(b, `,"path":`...), proxy.RedactPath(e.path))
	b = strconv.AppendInt(append(b, `,"status":`...), int64(e.status), 10)
	b = strconv.AppendInt(append(b, `,"bytes":`...), e.bytes, 10)
	b = strconv.AppendFloat(append(b, `,"duration_s":`...), time.Since(e.start).Seconds(), 'f', 6, 64)
	if e.cache != "" {
		b = appendQuoted(append(b, `,"cache":`...), e.cache)
	}
	return append(b, "}\n"...)
}

// appendQuoted appends s as a JSON string.
func appendQuoted(b []byte, s string) []byte {
	if isPlainASCII(s, `"\`) {
		return append(append(append(b, '"'), s...), '"')
	}
	text, _ := json.Marshal(s) // strings always marshal
	return append(b, text...)
}

// appendCommon appends the entry in the Common Log Format.
func (e *entry) appendCommon(b []byte) []byte {
	b = e.viewer.Addr().AppendTo(b)
	b = appendEscaped(append(b, " - "...), e.user)
	b = e.start.AppendFormat(append(b, " ["...), "02/Jan/2006:15:04:05 -0700")
	b = appendEscaped(append(b, `] "`...), e.method)
	b = appendEscaped(append(b, ' '), proxy.RedactPath(e.path))
	b = append(append(append(b, ' '), e.protocol...), `" `...)
	b = strconv.AppendInt(b, int64(e.status), 10)
	b = strconv.AppendInt(append(b, ' '), e.bytes, 10)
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
		if s[i] < ' ' || s[i] > '~' || strings.IndexByte(without, s[i]) >= 0 {
			return false
		}
	}
	return true
}
