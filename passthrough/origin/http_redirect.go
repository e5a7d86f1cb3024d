package origin

import (
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/format/playlist"
	"weir/proxy/monitor/outcome"
)

// maxRedirects limits the redirects between origins that one attempt follows.
const maxRedirects = 5

var errRedirectLoop = &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.New("the origins redirect to each other")}

// follow sends the request of start, and follows redirects to other configured origins. A redirect that it returns
// leads to the edge if the edge serves its target. The response has the strictest caching rules of all hops.
func (hr *httpRouter) follow(start exchange, w httpclient.Limits) (exchange, error) {
	o, req, out := start.o, start.req, start.out
	w.Attempts = start.budget
	var redirects []http.Header
	for hop := range maxRedirects + 1 {
		res, err := hr.send(o, out, w)
		if err != nil {
			return exchange{}, err
		}
		x := exchange{o, res, hr.table, req, out, start.budget, start.isForEdge}
		to := x.location()
		if to != nil && hop > 0 { // the viewer would resolve it against another URL
			res.Header.Set("Location", to.String())
		}
		next, local := x.redirectTarget(to)
		if next == nil || !x.canFollow(next, local) {
			o.RewriteLocation(res.Header, out.Host, req.URL.Path)
			if local != "" { // a second slash would start a host name
				res.Header.Set("Location", "/"+strings.TrimLeft(local, "/")+splitReference(to.String()).rest)
			}
			for _, redirect := range slices.Backward(redirects) {
				cachecontrol.ApplyRedirect(res.Header, redirect)
			}
			return x, nil
		}
		res.Body.Close() //nolint:errcheck // the body is not needed
		if next.isAtLimit() {
			return exchange{}, errAtLimit
		}
		o, out = next, hr.originRequest(out.Context(), req, next)
		out.Body, out.URL.RawQuery = nil, to.RawQuery
		if next.HostPort() != start.o.HostPort() {
			out.Header = withoutCredentials(out.Header)
		}
		redirects = append(redirects, res.Header)
		if to.Path != req.URL.Path || !next.HasForwardedPrefix(to.EscapedPath()) {
			proxy.SetPath(out.URL, to.EscapedPath())
		}
		if w.OnExpiry != nil { // an attempt is hedged only once
			w.Soft = 0
		}
	}
	return exchange{}, errRedirectLoop
}

// location returns the HTTP URL that the response redirects to, or nil.
func (x *exchange) location() *url.URL {
	if x.res.StatusCode/100 != 3 || x.res.Header["Location"] == nil {
		return nil
	}
	base := *x.out.URL
	base.Opaque = ""
	to, err := base.Parse(x.res.Header.Get("Location"))
	if err != nil || !proxy.Schemes[to.Scheme].HTTP || to.User != nil {
		return nil
	}
	return to
}

// redirectTarget returns the other configured origin that has the URL to, or nil. local is the path under which the
// edge serves that URL, if it does.
func (x *exchange) redirectTarget(to *url.URL) (next *origin, local string) {
	if to == nil {
		return nil, ""
	}
	if _, err := proxy.CleanPath(escapePath(to.Path)); err != nil { // an encoded ".." could leave the base path
		return nil, ""
	}
	origins := slices.DeleteFunc(x.originsAt(to.Scheme, to.Host), func(o *origin) bool {
		_, isUnderBase := o.LocalPath(to.EscapedPath(), "")
		return !isUnderBase
	})
	if len(origins) == 0 || origins[0] == x.o {
		return nil, ""
	}
	next, local = x.edgePath(origins, to.EscapedPath())
	if next == nil {
		next = origins[0]
	}
	return next, local
}

func escapePath(path string) string { return (&url.URL{Path: path}).EscapedPath() }

// canFollow reports whether the edge follows a redirect to next. If the edge serves the target under another path, the
// viewer has to follow it, so that admission control and the rules judge that path.
func (x *exchange) canFollow(next *origin, local string) bool {
	if !isGetOrHead(x.req) || x.req.ContentLength != 0 {
		return false
	}
	if name, _ := url.PathUnescape(local); name == x.req.URL.Path {
		return true
	}
	if local != "" && !x.isForEdge {
		return false
	}
	hasRelativeURIs := playlist.MayBeManifest(x.req.URL.Path)
	return !hasRelativeURIs && !next.HasCredentials() && len(next.Header) == 0
}

// portableHeaders are the prefixes of the request headers that follow a redirect to another host. Any other header may
// be a credential.
var portableHeaders = []string{
	"Accept", "Cache-Control", "Connection", "Forwarded", "Icy-Metadata", "If-", "Origin", "Pragma", "Range", "Referer",
	"Sec-Fetch-", "Sec-Websocket-Key", "Sec-Websocket-Version", "Upgrade", "User-Agent", "Via", "X-Forwarded-",
	outcome.IDHeader, outcome.ParentHeader, outcome.StateHeader,
}

// withoutCredentials returns a copy of a viewer's header for another host than the one that the viewer has addressed.
func withoutCredentials(h http.Header) http.Header {
	h = maps.Clone(h)
	maps.DeleteFunc(h, func(name string, _ []string) bool {
		return !slices.ContainsFunc(portableHeaders, func(start string) bool { return strings.HasPrefix(name, start) })
	})
	if page, _, hasQuery := strings.Cut(h.Get("Referer"), "?"); hasQuery {
		h.Set("Referer", page)
	}
	return h
}
