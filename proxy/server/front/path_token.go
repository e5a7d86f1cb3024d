package front

import (
	"net/http"
	"net/url"
	"strings"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/format/pathtoken"
)

// A token in the path is split off as soon as a request is parsed. Everything else sees the plain path, and only
// admission control and the editor of redirects look at Viewer.PathToken.

func (f *Front) takesPathTokens() bool {
	return f.cfg.TakesPathTokens != nil && f.cfg.TakesPathTokens()
}

// splitPathToken moves the token from the URL of r to x, and removes any from the Referer of a page that has one.
func (x *exchange) splitPathToken(r *http.Request) {
	for i, referer := range r.Header["Referer"] {
		r.Header["Referer"][i] = pathtoken.Remove(referer)
	}
	if !strings.HasPrefix(r.URL.Path, pathtoken.Prefix) {
		return
	}
	escaped := proxy.OriginalPath(r.URL)
	token, rest := pathtoken.Cut(escaped)
	path, err := url.PathUnescape(rest)
	if token == "" || err != nil {
		return // see hasStrayToken
	}
	x.pathToken, r.URL.Path, r.URL.RawPath = token, path, rest
	r.RequestURI = strings.Replace(r.RequestURI, strings.TrimSuffix(escaped, rest), "", 1)
}

// removeRefererToken is the first part of splitPathToken for a request of the fast path.
func (r *fastPathRequest) removeRefererToken() {
	referer := r.header.get(refererField)
	if plain := pathtoken.Remove(referer); plain != referer {
		r.header.values[refererField], r.fields = plain, strings.ReplaceAll(r.fields, referer, plain)
	}
}

// hasStrayToken reports whether a canonical path still begins with a token, which an origin must not see.
func (r *fastPathRequest) hasStrayToken(path string) bool {
	return r.takesPathTokens && strings.HasPrefix(path, pathtoken.Prefix)
}

var errStrayToken = &proxy.Refusal{
	Reason: proxy.BadRequest, Detail: "a token must be the whole first segment of the path, as in /token=TOKEN/live/",
}

// keepPathToken adds the viewer's token to a redirect that would lose it, unless that leads to another host or has
// credentials of its own. The Location has the reverse proxy's prefix already.
func (e publicURLEditor) keepPathToken(h http.Header) {
	v, location := e.viewer, h.Get("Location")
	to, err := url.Parse(location)
	from, fromErr := url.ParseRequestURI(v.Target)
	if err != nil || fromErr != nil || strings.Contains(location, `\`) || v.Taken.Strip(to.RawQuery) != to.RawQuery {
		return
	}
	base := v.Forwarded.Prefix
	if to.Scheme != "" || strings.HasPrefix(location, "//") {
		if to.User != nil || !v.IsOwnOrigin(to.Scheme, to.Host) {
			return
		}
	} else if !strings.HasPrefix(location, "/") {
		signed := *from
		pathtoken.Insert(&signed, "", v.PathToken)
		if strings.HasPrefix(signed.ResolveReference(to).Path, pathtoken.Prefix) {
			return // the player keeps it
		}
		to, _ = url.Parse(base + from.ResolveReference(to).RequestURI()) // it has been parsed before
	}
	rest, isBelow := strings.CutPrefix(to.EscapedPath(), base)
	if !isBelow || !strings.HasPrefix(rest, "/") || strings.HasPrefix(rest, pathtoken.Prefix) {
		return
	}
	pathtoken.Insert(to, base, v.PathToken)
	setSignedLocation(h, to.String())
}

func setSignedLocation(h http.Header, location string) {
	h.Set("Location", location)
	cachecontrol.MarkPrivate(h)
	h.Set("Cache-Control", "private, no-store")
}

// isDocument reports whether a browser may send requests whose Referer is the URL of a response of this type.
func isDocument(contentType string) bool {
	mediaType, _, _ := strings.Cut(contentType, ";")
	switch strings.ToLower(strings.TrimSpace(mediaType)) {
	case "text/html", "application/xhtml+xml", "image/svg+xml", "text/css":
		return true
	}
	return false
}

// limitReferrer keeps an origin's page from passing the token in its URL on to other sites.
func limitReferrer(h http.Header) {
	if isDocument(h.Get("Content-Type")) && h.Get("Referrer-Policy") != "no-referrer" {
		h.Set("Referrer-Policy", "strict-origin")
	}
}
