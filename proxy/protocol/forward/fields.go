package forward

import (
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// AppendFields appends the lines of h to b, except for the fields in omit. Like [http.Header.Write], it drops fields
// with invalid names, and replaces line breaks with spaces. It does not sort the names, which is half of that method's
// cost.
func AppendFields(b []byte, h http.Header, omit ...string) []byte {
	for name, values := range h {
		if slices.Contains(omit, name) || !httpguts.ValidHeaderFieldName(name) {
			continue
		}
		for _, v := range values {
			if strings.IndexByte(v, '\n') >= 0 || strings.IndexByte(v, '\r') >= 0 {
				v = lineBreaks.Replace(v)
			}
			b = append(append(b, name...), ": "...)
			b = append(append(b, textproto.TrimString(v)...), "\r\n"...)
		}
	}
	return b
}

var lineBreaks = strings.NewReplacer("\n", " ", "\r", " ")

// ParseFields adds header lines, each of which ends in CRLF, to h. Names and values share the memory of lines. It
// returns false for anything but plain field lines (RFC 9112 §5), such as a folded one; h is then incomplete.
func ParseFields(h http.Header, lines string) (ok bool) {
	values := make([]string, 0, strings.Count(lines, "\n"))
	for line := range strings.Lines(lines) {
		line, isTerminated := strings.CutSuffix(line, "\r\n")
		name, value, hasColon := strings.Cut(line, ":")
		if !isTerminated || !hasColon ||
			!httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return false
		}
		name, values = textproto.CanonicalMIMEHeaderKey(name), append(values, textproto.TrimString(value))
		if n, before := len(values), h[name]; before == nil {
			h[name] = values[n-1 : n : n]
		} else {
			h[name] = append(before, values[n-1])
		}
	}
	return true
}
