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
func ParseQueryFilter(list, defaults string) (p QueryFilter) {
	isAdditive := list != ""
	for name := range strings.SplitSeq(list, ",") {
		name, more := strings.CutPrefix(strings.ToLower(strings.TrimSpace(name)), "+")
		if isAdditive = isAdditive && more; name != "" {
			p = append(p, name)
		}
	}
	if isAdditive {
		p = append(p, ParseQueryFilter(defaults, "")...)
	}
	return p
}

// Strip returns a query without them. What is left stays byte for byte as it came, and in its order:
// both may be signed.
func (p QueryFilter) Strip(query string) string {
	if query == "" || len(p) == 0 {
		return query
	}
	for param := range strings.SplitSeq(query, "&") {
		if p.Has(param) {
			return strings.Join(slices.DeleteFunc(strings.Split(query, "&"), p.Has), "&")
		}
	}
	return query
}

// Has reports whether a piece of a query, "name" or "name=value", is one of them.
func (p QueryFilter) Has(param string) bool {
	name, _, _ := strings.Cut(param, "=")
	if strings.ContainsAny(name, "%+") {
		if plain, err := url.QueryUnescape(name); err == nil {
			name = plain
		}
	}
	name = strings.ToLower(name)
	return name != "" && slices.ContainsFunc(p, func(pattern string) bool {
		prefix, isWildcard := strings.CutSuffix(pattern, "*")
		return name == pattern || isWildcard && strings.HasPrefix(name, prefix)
	})
}
