package keys

import (
	"slices"
	"strings"
)

// A param is one parameter of a query: its name as it is sorted by, and all of it.
type queryParam struct{ name, text string }

// Meaning returns the one form of all queries that mean the same to most origins: sorted by
// name, those of one name in the order they came. It is for orders to forget, which may write
// a query in another way than viewers did.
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

// normalParam reads one parameter. What url.ParseQuery would refuse, a semicolon or
// a bad escape, stays byte for byte as it came: nobody knows what the origin makes of it.
func normalizeParam(pair string) queryParam {
	name, _, _ := strings.Cut(pair, "=")
	if strings.Contains(pair, ";") || !hasValidEscapes(pair) {
		return queryParam{name, pair}
	}
	text := normalizeEscapes(pair)
	name, _, _ = strings.Cut(text, "=") // an escaped "=" stays escaped
	return queryParam{name, text}
}

// escapesHold reports whether each "%" has its two hexadecimal digits.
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

// normalEscapes decodes what needs no escape and writes the others in upper case
// (RFC 3986 §6.2.2). The escapes hold.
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

// unreserved is RFC 3986 §2.3.
func isUnreserved(c byte) bool {
	return 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9' || strings.IndexByte("-._~", c) >= 0
}
