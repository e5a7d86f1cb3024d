package live

import (
	"context"
	"net/url"
	"strings"

	"weir/proxy"
)

// responseQuery begins the query of a ResponseKey. Being part of the key, it reaches the other edges and processes that
// are asked for the stream.
const responseQuery = "weir-response="

// ResponseKey returns the key of the feed that carries an HTTP origin's endless response to a request for u. Only the
// viewers of that URL and other edges read it.
func (r *Registry) ResponseKey(v *proxy.Viewer, u *url.URL) StreamKey {
	return r.guard(v, responseKey(u.Path, r.cfg.IgnoreQuery.Strip(u.RawQuery)))
}

func responseKey(path, query string) StreamKey {
	return StreamKey{path, responseQuery + url.QueryEscape(query)}
}

// IsResponse reports whether k is a ResponseKey.
func (k StreamKey) IsResponse() bool { return strings.HasPrefix(k.Query, responseQuery) }

// OriginQuery returns the query that selects the stream at an origin. That of an RTMP application is a part of it.
func (k StreamKey) OriginQuery() string {
	k, _ = k.cutMarker()
	if k.HasConnect() {
		c, rest := CutConnect(k.Query)
		_, appQuery, _ := strings.Cut(c.AppSuffix, "?")
		return joinQueries(appQuery, rest)
	}
	escaped, ok := strings.CutPrefix(k.Query, responseQuery)
	if !ok {
		return k.Query
	}
	query, _ := url.QueryUnescape(escaped) // ResponseKey has escaped it
	return query
}

// isInternal reports whether only other edges may name k in a request.
func (k StreamKey) isInternal() bool { return k.IsInput() || k.IsResponse() }

// A responseUpstream leads the pull of a ResponseKey to the HTTP origins of its path.
type responseUpstream struct{ proxy.Upstream }

// DialRTSP implements proxy.Upstream.
func (u responseUpstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	w.HTTP = true
	return u.Upstream.DialRTSP(ctx, w)
}
