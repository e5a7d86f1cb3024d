// Package keys computes cache keys from the host, path and query of a request.
package keys

import (
	"net/http"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/policy/renumber"
	"weir/proxy/traffic/httprule"
)

// A Key identifies a cached resource; Vary then selects among its variants. It holds the host, path and query that are
// sent upstream, exactly as the client spelled them: some origins treat /a+b and /a%2Bb as different files, and URL
// signatures cover every byte.
type Key struct {
	ID    string // [host NUL] name [? query], with the name escaped by EscapePath
	Query string // the raw query that is sent upstream: that of ID, and the unkeyed parameters
}

// Config configures how keys are computed.
type Config struct {
	Host   bool              // the Host header is part of the key and is sent upstream
	Ignore proxy.QueryFilter // query parameters to remove

	// Unkeyed returns the query parameters of a canonical path that are sent upstream, even if Ignore has them, but are
	// not in the ID. It may be nil.
	Unkeyed func(path string) proxy.QueryFilter
}

// DefaultIgnore lists query parameters that identify or authorize a viewer but do not select content, so that all
// viewers can share an object. It omits names by which some origins select content (v, t, st, start, id, key, hash),
// and signatures that only the origin can verify (X-Amz-*, md5).
var DefaultIgnore = httprule.Ignored.Filter()

// Of returns the cache key of a request.
func (r *Config) Of(req *http.Request) Key {
	host := ""
	if r.Host {
		host = NormalizeHost(req.Host, req.TLS != nil)
	}
	k := r.From(host, NameOf(req.URL.Path, req.URL.RawPath), req.URL.RawQuery)
	if req.URL.ForceQuery && req.URL.RawQuery == "" {
		k.ID += "?" // the bare "?" is sent upstream too
	}
	return k
}

// From returns the key for a host from NormalizeHost, a name from NameOf and a raw query. It does not allocate if there
// is no host and no query.
func (r *Config) From(host, name, query string) Key {
	var unkeyed proxy.QueryFilter
	if query != "" && r.Unkeyed != nil {
		unkeyed = r.Unkeyed(PathOf(name))
	}
	id := EscapePath(name)
	query, keyed := r.splitQuery(query, unkeyed)
	if keyed != "" {
		id += "?" + keyed
	}
	if r.Host {
		id = host + "\x00" + id
	}
	return Key{ID: id, Query: query}
}

// splitQuery returns the part of a query that is sent upstream, and the part of that which is in the ID. The LL-HLS
// directives are never unkeyed, because they select the version of a playlist. The tag of a renumbered playlist's
// segments selects their packager, and always stays.
func (r *Config) splitQuery(query string, unkeyed proxy.QueryFilter) (sent, keyed string) {
	if unkeyed == nil && !strings.Contains(query, renumber.TagParameter) {
		query = r.Ignore.Strip(query)
		return query, query
	}
	toSend, toKey := make([]string, 0, 8), make([]string, 0, 8)
	for p := range strings.SplitSeq(query, "&") {
		switch {
		case strings.HasPrefix(p, renumber.TagParameter):
			toSend, toKey = append(toSend, p), append(toKey, p)
		case unkeyed.Has(p) && !strings.HasPrefix(p, "_HLS_"):
			toSend = append(toSend, p)
		case !r.Ignore.Has(p):
			toSend, toKey = append(toSend, p), append(toKey, p)
		}
	}
	if len(toSend) <= strings.Count(query, "&") {
		query = strings.Join(toSend, "&")
	}
	return query, strings.Join(toKey, "&")
}

// Stream returns the ID without the LL-HLS delivery directives (_HLS_*). It is the same for all reloads of a playlist.
func (k Key) Stream() string { return trimHLSDirectives(k.ID) }

// Host returns the normalized host of the key, or "" if keys do not include hosts.
func (k Key) Host() string { return strings.TrimSuffix(HostPrefix(k.ID), "\x00") }

// HostPrefix returns the host and NUL at the start of id, or "" if it has none.
func HostPrefix(id string) string { return id[:strings.IndexByte(id, 0)+1] }

// TrimHost returns id without its host prefix.
func TrimHost(id string) string { return id[len(HostPrefix(id)):] }

// A RequestTarget is the path and raw query of a request, without the host. Path is in the form that NameOf returns.
// The zero value means no target.
type RequestTarget struct{ Path, Query string }

// String formats t as in a key ID, with any "?" in the path escaped.
func (t RequestTarget) String() string {
	if t.Query == "" {
		return EscapePath(t.Path)
	}
	return EscapePath(t.Path) + "?" + t.Query
}

// ParseTarget is the inverse of RequestTarget.String.
func ParseTarget(s string) RequestTarget {
	path, query, _ := strings.Cut(s, "?")
	if !IsRaw(path) {
		path = pathUnescaper.Replace(path)
	}
	return RequestTarget{path, query}
}

var (
	pathEscaper   = strings.NewReplacer("%", "%25", "?", "%3F")
	pathUnescaper = strings.NewReplacer("%25", "%", "%3F", "?")
)

// EscapePath escapes "%" and "?" in a decoded path, so that a key ID splits unambiguously into path and query. It
// returns raw names unchanged.
func EscapePath(name string) string {
	hasSpecial := strings.Contains(name, "%") || strings.Contains(name, "?") // faster than ContainsAny
	if hasSpecial && !IsRaw(name) {
		return pathEscaper.Replace(name)
	}
	return name
}

// NormalizeHost returns host in lower case and without the default port.
func NormalizeHost(host string, tls bool) string {
	port := ":80"
	if tls {
		port = ":443"
	}
	return strings.TrimSuffix(strings.ToLower(host), port)
}

// trimHLSDirectives removes the _HLS_* query parameters from id.
func trimHLSDirectives(id string) string {
	path, query, _ := strings.Cut(id, "?")
	if !strings.Contains(query, "_HLS_") {
		return id
	}
	rest := slices.DeleteFunc(strings.Split(query, "&"), func(p string) bool { return strings.HasPrefix(p, "_HLS_") })
	if len(rest) == 0 {
		return path
	}
	return path + "?" + strings.Join(rest, "&")
}
