package origin

import (
	"bytes"
	"cmp"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/format/manifesturi"
	"weir/proxy/format/pathtoken"
	"weir/proxy/policy/search"
)

// An exchange is the response of an origin, with what it takes to map the URLs in it to paths at the edge.
type exchange struct {
	o     *origin
	res   *http.Response
	table *originTable
	req   *http.Request // for a path of the edge
	out   *http.Request // as addressed to the origin

	budget    *search.Attempts // may be nil
	isForEdge bool             // see proxy.FetchOptions
}

// originsAt returns the HTTP origins that an authority names, with the one that has responded first. An empty scheme
// or authority is that of the request.
func (x *exchange) originsAt(scheme, authority string) []*origin {
	addr, own := x.o.HostPort(), []*origin(nil)
	if authority != "" && !strings.EqualFold(authority, x.out.Host) {
		u, port := url.URL{Host: authority}, proxy.Schemes[cmp.Or(scheme, x.o.URL.Scheme)].Port
		addr = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
	}
	if x.o.matches(addr) {
		own = append(own, x.o)
	}
	return append(own, x.table.httpOriginsAt(addr)...)
}

// httpOriginsAt returns the HTTP origins at host:port, the usable ones first.
func (t *originTable) httpOriginsAt(addr string) []*origin {
	t.mu.Lock()
	defer t.mu.Unlock()
	var usable, others []*origin
	for _, p := range t.pools {
		for _, o := range p.origins {
			switch {
			case !o.IsHTTP() || !o.matches(addr):
			case o.isUsable():
				usable = append(usable, o)
			default:
				others = append(others, o)
			}
		}
	}
	return append(usable, others...)
}

// routes reports whether o is in the pool for an escaped path, whose last element may be a DASH template.
func (t *originTable) routes(escaped string, o *origin) bool {
	name, err := url.PathUnescape(escaped)
	if err != nil {
		name, _ = url.PathUnescape(path.Dir(escaped))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pool(httpProtocol, path.Clean(name))
	return p != nil && o.isAmong(p.origins)
}

// edgePath returns the first of the origins whose escaped path the edge serves, and under which path, or else nil.
func (x *exchange) edgePath(origins []*origin, escaped string) (*origin, string) {
	for _, o := range origins {
		for _, beside := range slices.Concat([]string{x.req.URL.Path}, o.Paths) {
			if local, ok := o.LocalPath(escaped, beside); ok && x.table.routes(local, o) {
				return o, local
			}
		}
	}
	return nil, ""
}

// A reference is a URI reference in pieces. Package url would reject templates such as $Number%05d$, and escape the
// variables of HLS.
type reference struct{ scheme, authority, path, rest string }

func splitReference(uri string) (r reference) {
	r.path, r.rest = cutBeforeAny(uri, "?#")
	if scheme, after := cutBeforeAny(r.path, ":/"); strings.HasPrefix(after, ":") {
		r.scheme, r.path = strings.ToLower(scheme), after[1:]
	}
	if after, ok := strings.CutPrefix(r.path, "//"); ok {
		r.authority, r.path = cutBeforeAny(after, "/")
		r.path = cmp.Or(r.path, "/")
	}
	return r
}

func cutBeforeAny(s, chars string) (before, rest string) {
	if i := strings.IndexAny(s, chars); i >= 0 {
		return s[:i], s[i:]
	}
	return s, ""
}

// resolvePath resolves a path against that of base (RFC 3986 §5.2).
func resolvePath(base *url.URL, escaped string) string {
	return (&url.URL{Path: proxy.OriginalPath(base)}).ResolveReference(&url.URL{Path: escaped}).Path
}

// mayRewrite reports whether a manifest can have a URI that localURI changes. It spares most manifests the walk.
func (x *exchange) mayRewrite(text []byte) bool {
	if x.o.MovesPaths() {
		return true
	}
	var last reference // most URIs repeat the server of the one before
	for {
		before, after, ok := bytes.Cut(text, []byte("//"))
		if !ok {
			return false
		}
		r := reference{authority: string(after[:max(0, bytes.IndexAny(after, "/\"'<\n"))])}
		if bytes.HasSuffix(before, []byte("s:")) {
			r.scheme = "https"
		} else if bytes.HasSuffix(before, []byte("p:")) {
			r.scheme = "http"
		}
		if r != last && len(x.originsAt(r.scheme, r.authority)) > 0 {
			return true
		}
		text, last = after, r
	}
}

// edgePathOf returns the path at the edge for a URI of the manifest in the response. It returns "" for a URI that
// already leads to the edge, or that the edge does not serve.
func (x *exchange) edgePathOf(r reference, base manifesturi.Base) string {
	if x.o.IsFolder() && r.authority == "" { // a folder has no URLs of its own, so its files name paths at the edge
		return ""
	}
	climbs := base <= manifesturi.Document && strings.Contains(r.path, "../")
	isHTTP := r.scheme == "" || proxy.Schemes[r.scheme].HTTP
	if base == manifesturi.Foreign || !isHTTP || !climbs && !strings.HasPrefix(r.path, "/") {
		return ""
	}
	resolved := resolvePath(x.out.URL, r.path)
	if !strings.HasPrefix(r.path, "/") && x.o.HasForwardedPrefix(resolved) { // a folder that is named like the prefix
		return ""
	}
	o, local := x.edgePath(x.originsAt(r.scheme, r.authority), resolved)
	if o == nil || r.authority == "" && local == resolvePath(x.req.URL, r.path) {
		return ""
	}
	own := proxy.OriginalPath(x.req.URL)
	if local == own && o.Entry != x.o.Entry && path.Ext(own) != ".mpd" {
		return "" // the playlist refers players to its namesake at another origin, and would list itself
	}
	return local
}

// localURI returns a URI of the manifest in the response as it leads to the edge.
func (x *exchange) localURI(uri string, base manifesturi.Base) string {
	r := splitReference(strings.TrimSpace(uri))
	local := x.edgePathOf(r, base)
	switch {
	case local == "":
		return uri
	case base == manifesturi.Page:
		return x.publicURL(local + r.rest)
	}
	// A relative path also works behind a proxy that adds a prefix.
	dir, _ := path.Split(proxy.OriginalPath(x.req.URL))
	below, isBelow := strings.CutPrefix(local, dir)
	isPlain := below != "" && below[0] != '/' && !strings.Contains(below, ":")
	if base == manifesturi.Document && isBelow && isPlain {
		local = below
	}
	return local + r.rest
}

// isOwnURL reports whether uri, the Location of an MPD, would become the URL that has been requested.
func (x *exchange) isOwnURL(uri string) bool {
	r := splitReference(uri)
	isOwnQuery := strings.TrimPrefix(r.rest, "?") == x.req.URL.RawQuery
	return isOwnQuery && x.edgePathOf(r, manifesturi.Page) == proxy.OriginalPath(x.req.URL)
}

// publicURL returns the absolute URL at which the viewer reaches a request target of the edge. The viewer has chosen
// the host, so the response becomes private. A fill has no viewer, and the cache repeats it because of Vary.
func (x *exchange) publicURL(target string) string {
	cachecontrol.MarkPrivate(x.res.Header)
	x.res.Header.Add("Vary", "X-Forwarded-Host")
	v := proxy.ViewerFrom(x.req.Context())
	if !v.Addr.IsValid() {
		return target
	}
	switch token := v.CredentialQuery(); {
	case token == "":
	case strings.Contains(target, "?"):
		target += "&" + token
	default:
		target += "?" + token
	}
	return proxy.PublicURL(x.req, "").String() + pathtoken.Segment(v.PathToken) + target
}
