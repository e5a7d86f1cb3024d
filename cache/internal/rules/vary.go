package rules

import (
	"net/http"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
)

// VaryOf returns the canonical header names in Vary, sorted and without duplicates. all is true if Vary contains "*" or
// an invalid name.
func VaryOf(h http.Header) (names []string, all bool) {
	for name := range Members(h["Vary"]) {
		if name == "*" || strings.ContainsFunc(name, isDelimiter) {
			all = true
			continue
		}
		names = append(names, textproto.CanonicalMIMEHeaderKey(name))
	}
	slices.Sort(names)
	return slices.Compact(names), all
}

// VariantOf returns the secondary cache key: the normalized values of the named request headers (RFC 9111 §4.1). An
// absent header differs from an empty one.
func VariantOf(names []string, req http.Header) string {
	if len(names) == 0 {
		return ""
	}
	var b strings.Builder
	for _, name := range names {
		b.WriteString(name)
		switch lines := req[name]; {
		case name == "Accept-Encoding":
			b.WriteString(": ")
			b.WriteString(NormalizeAcceptEncoding(req))
		case name == "Referer" && len(lines) > 0:
			b.WriteString(": ")
			b.WriteString(SiteOf(lines[0]))
		case len(lines) > 0:
			b.WriteString(": ")
			writeNormalized(&b, name, lines)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// writeNormalized writes a header's lines as one list without optional whitespace. Lines with quotes are only joined,
// because their whitespace may be significant.
func writeNormalized(b *strings.Builder, name string, lines []string) {
	if slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, `"`) }) {
		b.WriteString(strings.Join(lines, ","))
		return
	}
	comma := ""
	for member := range Members(lines) {
		if name == "Accept-Language" {
			member = strings.ToLower(member)
		}
		b.WriteString(comma)
		comma = ","
		if !strings.HasPrefix(name, "Accept") { // only Accept* headers are known to allow whitespace around ";"
			b.WriteString(member)
			continue
		}
		semicolon := ""
		for part := range strings.SplitSeq(member, ";") {
			b.WriteString(semicolon)
			b.WriteString(textproto.TrimString(part))
			semicolon = ";"
		}
	}
}

// codingSets holds the normalized Accept-Encoding values, indexed by a bit set: br = 1, gzip = 2, zstd = 4.
var codingSets = [...]string{
	"", "br", "gzip", "br, gzip", "zstd", "br, zstd", "gzip, zstd", "br, gzip, zstd",
}

// NormalizeAcceptEncoding reduces a request's Accept-Encoding to the acceptable ones of br, gzip and zstd, in that
// order and without weights. It returns "" if there are none.
func NormalizeAcceptEncoding(req http.Header) string {
	var named, taken int
	others := false // "*" accepts the codings that are not listed (RFC 9110 §12.5.3)
	for member := range Members(req["Accept-Encoding"]) {
		name, params, _ := strings.Cut(member, ";")
		name = textproto.TrimString(name)
		bit := codingBit(name)
		named |= bit
		if !isAcceptable(params) {
			continue
		}
		taken |= bit
		others = others || name == "*"
	}
	if others {
		taken |= (len(codingSets) - 1) &^ named
	}
	return codingSets[taken]
}

func codingBit(name string) int {
	switch {
	case strings.EqualFold(name, "br"):
		return 1
	case strings.EqualFold(name, "gzip"), strings.EqualFold(name, "x-gzip"):
		return 2
	case strings.EqualFold(name, "zstd"):
		return 4
	}
	return 0
}

// isAcceptable reports whether the q parameter is absent or above zero (RFC 9110 §12.4.2).
func isAcceptable(params string) bool {
	for param := range strings.SplitSeq(params, ";") {
		name, value, _ := strings.Cut(param, "=")
		if strings.EqualFold(textproto.TrimString(name), "q") {
			q, err := strconv.ParseFloat(textproto.TrimString(value), 64)
			return err == nil && q > 0
		}
	}
	return true
}

// SiteOf truncates a Referer to its scheme and host, as browsers do under the strict-origin-when-cross-origin policy
// (W3C Referrer Policy). Viewers on different pages of one site then share a variant.
func SiteOf(referer string) string {
	scheme, rest, ok := strings.Cut(referer, "://")
	if !ok {
		return referer
	}
	if end := strings.IndexAny(rest, "/?#"); end >= 0 {
		rest = rest[:end]
	}
	return scheme + "://" + rest + "/"
}
