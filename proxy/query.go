package proxy

import (
	"net/url"
	"slices"
	"strings"
)

// A QueryFilter is a list of lowercase query parameter names. A trailing "*" matches any suffix.
type QueryFilter []string

// ParseQueryFilter parses a comma-separated list of names. If every name starts with "+", the list extends defaults
// instead of replacing it.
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

// Strip returns query without the matching parameters. The others keep their bytes and their order, because the query
// may be signed.
func (f QueryFilter) Strip(query string) string {
	if query == "" || len(f) == 0 {
		return query
	}
	kept, isChanged := make([]string, 0, 8), false
	for param := range strings.SplitSeq(query, "&") {
		if f.Has(param) {
			isChanged = true
		} else {
			kept = append(kept, param)
		}
	}
	if !isChanged {
		return query
	}
	return strings.Join(kept, "&")
}

// Has reports whether the filter matches a parameter, given as "name" or "name=value".
func (f QueryFilter) Has(param string) bool {
	name, _, _ := strings.Cut(param, "=")
	if strings.ContainsAny(name, "%+") {
		if plain, err := url.QueryUnescape(name); err == nil {
			name = plain
		}
	}
	return name != "" && slices.ContainsFunc(f, func(pattern string) bool {
		prefix, isWildcard := strings.CutSuffix(pattern, "*")
		return (len(name) == len(prefix) || isWildcard && len(name) > len(prefix)) &&
			strings.EqualFold(name[:len(prefix)], prefix)
	})
}
