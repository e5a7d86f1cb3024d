package keys

import (
	"slices"
	"strings"
)

// A queryParam is one parameter of a query: its name, for sorting, and its whole "name=value" text.
type queryParam struct{ name, text string }

// NormalizeQuery returns a canonical form of a query, with normalized escapes and parameters stably sorted by name.
// Purges use it, because they may spell a query differently from the viewers.
func NormalizeQuery(raw string) string {
	var params []queryParam
	length := 0
	for pair := range strings.SplitSeq(raw, "&") {
		if pair != "" {
			p := normalizeParam(pair)
			params = append(params, p)
			length += len(p.text) + 1
		}
	}
	slices.SortStableFunc(params, func(a, b queryParam) int { return strings.Compare(a.name, b.name) })
	return joinParams(params, length)
}

func joinParams(params []queryParam, length int) string {
	if len(params) == 0 {
		return ""
	}
	if len(params) == 1 {
		return params[0].text
	}
	var b strings.Builder
	b.Grow(length)
	for i, p := range params {
		if i > 0 {
			b.WriteByte('&')
		}
		b.WriteString(p.text)
	}
	return b.String()
}

// normalizeParam normalizes the escapes of one parameter. A parameter with a semicolon or an invalid escape, which
// url.ParseQuery rejects, stays unchanged, because its meaning to the origin is unknown.
func normalizeParam(pair string) queryParam {
	name, _, _ := strings.Cut(pair, "=")
	if strings.Contains(pair, ";") || !hasValidEscapes(pair) {
		return queryParam{name, pair}
	}
	text := normalizeEscapes(pair)
	name, _, _ = strings.Cut(text, "=") // an escaped "=" stays escaped
	return queryParam{name, text}
}

// hasValidEscapes reports whether every "%" in s is followed by two hexadecimal digits.
func hasValidEscapes(s string) bool {
	for i := strings.IndexByte(s, '%'); i >= 0 && i < len(s); i++ {
		if s[i] != '%' {
			continue
		}
		if i+2 >= len(s) || !isHex(s[i+1]) || !isHex(s[i+2]) {
			return false
		}
	}
	return true
}

// normalizeEscapes decodes unreserved characters and upper-cases the other escapes (RFC 3986 §6.2.2). The escapes in s
// must be valid.
func normalizeEscapes(s string) string {
	if !strings.Contains(s, "%") {
		return s
	}
	b := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] != '%' {
			b = append(b, s[i])
			continue
		}
		if c := unhex(s[i+1])<<4 | unhex(s[i+2]); isUnreserved(c) {
			b = append(b, c)
		} else {
			const digits = "0123456789ABCDEF"
			b = append(b, '%', digits[c>>4], digits[c&15])
		}
		i += 2
	}
	return string(b)
}

func isHex(c byte) bool {
	return '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'f'
}

// unhex returns the value of a hexadecimal digit.
func unhex(c byte) byte {
	if c <= '9' {
		return c - '0'
	}
	return (c | 0x20) - 'a' + 10
}

// isUnreserved reports whether c is an unreserved character (RFC 3986 §2.3).
func isUnreserved(c byte) bool {
	return 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9' || strings.IndexByte("-._~", c) >= 0
}
