package keys

import (
	"net/url"
	"slices"
	"strings"
)

// NormalizeQuery returns a canonical form of a query, with normalized escapes and parameters stably sorted by name.
// Purges use it, because they may spell a query differently from the viewers.
func NormalizeQuery(raw string) string {
	var params []string
	for pair := range strings.SplitSeq(raw, "&") {
		if pair != "" {
			params = append(params, normalizeParam(pair))
		}
	}
	slices.SortStableFunc(params, func(a, b string) int { return strings.Compare(paramName(a), paramName(b)) })
	return strings.Join(params, "&")
}

func paramName(pair string) string {
	name, _, _ := strings.Cut(pair, "=")
	return name
}

// normalizeParam decodes the unreserved characters of one parameter, and upper-cases its other escapes (RFC 3986
// §6.2.2). A parameter with a semicolon or an invalid escape, which url.ParseQuery rejects, stays unchanged, because
// its meaning to the origin is unknown.
func normalizeParam(pair string) string {
	if _, err := url.PathUnescape(pair); err != nil || strings.Contains(pair, ";") {
		return pair
	}
	var b strings.Builder
	for {
		before, rest, hasEscape := strings.Cut(pair, "%")
		b.WriteString(before)
		if !hasEscape {
			return b.String()
		}
		decoded, _ := url.PathUnescape("%" + rest[:2])
		b.WriteString(strings.ReplaceAll(url.QueryEscape(decoded), "+", "%20"))
		pair = rest[2:]
	}
}
