package proxy

import (
	"net/url"
	"slices"
	"strings"
)

// Parameters are names of query parameters, in lower case; one that ends in "*" stands for all
// that begin like it.
type QueryFilter []string

// ParseParameters reads names with commas between them. If each has a "+" in front they are added to the
// usual ones.
func ParseQueryFilter(list, usual string) (p QueryFilter) {
	adds := list != ""
	for name := range strings.SplitSeq(list, ",") {
		name, more := strings.CutPrefix(strings.ToLower(strings.TrimSpace(name)), "+")
		if adds = adds && more; name != "" {
			p = append(p, name)
		}
	}
	if adds {
		p = append(p, ParseQueryFilter(usual, "")...)
	}
	return p
}

// Strip returns a query without them. What is left stays byte for byte as it came, and in its order:
// both may be signed.
func (p QueryFilter) Strip(query string) string {
	if query == "" || len(p) == 0 {
		return query
	}
	for piece := range strings.SplitSeq(query, "&") {
		if p.Has(piece) {
			return strings.Join(slices.DeleteFunc(strings.Split(query, "&"), p.Has), "&")
		}
	}
	return query
}

// Has reports whether a piece of a query, "name" or "name=value", is one of them.
func (p QueryFilter) Has(piece string) bool {
	name, _, _ := strings.Cut(piece, "=")
	if strings.ContainsAny(name, "%+") {
		if plain, err := url.QueryUnescape(name); err == nil {
			name = plain
		}
	}
	name = strings.ToLower(name)
	return name != "" && slices.ContainsFunc(p, func(pattern string) bool {
		prefix, wild := strings.CutSuffix(pattern, "*")
		return name == pattern || wild && strings.HasPrefix(name, prefix)
	})
}
