package cache

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"weir/cache/internal/cors"
	"weir/cache/internal/media"
	"weir/cache/internal/originbody"
	"weir/proxy"
)

// stripCORS removes the origin's CORS headers from m.Header, which must not be shared yet.
func (m *objectMetadata) stripCORS() {
	m.CORSBySite = m.CORSBySite || cors.DependsOnSite(m.Header)
	m.CORSSite = cmp.Or(cors.AllowedSite(m.Header), m.CORSSite)
	media.StripCORS(m.Header)
}

func (v *viewerRequest) corsScope() cors.Scope {
	return cors.NewScope(v.req.Header.Get("Origin"), v.c.keys.Of(v.req).Host(), v.req.URL.Path)
}

// grantFor returns the grant of the viewer's site for a response, or nil. bySite and named are the CORSBySite and
// CORSSite of objectMetadata. It may wait for the origin, except for an error response.
func (v *viewerRequest) grantFor(status int, bySite bool, named string) *cors.Grant {
	h, grants := v.req.Header, v.c.grants
	hasCookie := h["Cookie"] != nil || proxy.ViewerFrom(v.req.Context()).Cookie != ""
	bySite = bySite || (hasCookie && h["Origin"] != nil) || status >= http.StatusBadRequest
	if !bySite && areSitesKnown(named, &v.options) {
		return nil
	}
	if h["Origin"] == nil && named == "" && !grants.HasLists() {
		return nil
	}
	scope := v.corsScope()
	grants.NoteNamed(scope, named)
	if status >= http.StatusBadRequest {
		g, _ := grants.Known(scope, true, time.Now())
		return g
	}
	return grants.Await(v.req.Context(), scope, bySite, v.newCORSProbe)
}

// noteCORSAnswer takes the response to an own fill for that to the probe of its site, if it has no CORS headers. The
// probe would repeat that request, whose link may work only once.
func (t *fillResponse) noteCORSAnswer(m *objectMetadata) {
	a := t.request
	if site := a.Header.Get("Origin"); a.IsMadeOwn && site != "" && m.CORSSite == "" && !m.CORSBySite {
		t.c.grants.NoteNoHeader(cors.NewScope(site, a.Key.Host(), a.Path), t.responseTime)
	}
}

// grantOfHit is grantFor for the fast path. ok is false if that needs ServeHTTP.
func (c *Cache) grantOfHit(q *lookupRequest, m *objectMetadata, now time.Time) (g *cors.Grant, ok bool) {
	p, isError := q.fast, m.Status >= http.StatusBadRequest
	bySite := m.CORSBySite || (p.Viewer.Cookie != "" && p.Origin != "") || isError
	if !bySite && areSitesKnown(m.CORSSite, &q.options) {
		return nil, true
	}
	namesSite := m.CORSSite != "" && m.CORSSite != "*"
	if p.Origin == "" && !c.grants.HasLists() {
		return nil, !namesSite
	}
	scope := cors.NewScope(p.Origin, q.key.Host(), p.Path)
	if namesSite && !c.grants.HasList(scope) {
		return nil, false
	}
	g, isFresh := c.grants.Known(scope, bySite, now)
	return g, isFresh || isError
}

// areSitesKnown reports whether the origin has allowed all sites, or a rule chooses them. Only the permission for
// credentials may then need a probe.
func areSitesKnown(named string, o *pathOptions) bool { return named == "*" || o.setsCORS }

func (v *viewerRequest) newCORSProbe() *http.Request {
	return v.fillRequest().httpRequest(context.Background())
}

// fetchHeader sends req in the background context, and discards the response's body.
func (c *Cache) fetchHeader(req *http.Request) (*http.Response, error) {
	ctx, idle := originbody.WithIdleTimeout(c.background.ctx, c.opt.Timeout)
	defer idle.Stop()
	res, err := c.roundTrip(req.WithContext(ctx), proxy.FetchOptions{})
	if err == nil {
		res.Body.Close() //nolint:errcheck // only the header matters
	}
	return res, err
}

// servePreflight responds to a CORS preflight request for media, and reports whether the request was one.
func (v *viewerRequest) servePreflight() bool {
	h := v.req.Header
	if h["Origin"] == nil || h["Access-Control-Request-Method"] == nil ||
		!v.c.hasMediaRules(media.ClassOfPath(v.req.URL.Path)) {
		return false
	}
	scope := v.corsScope()
	g, isFresh := v.c.grants.Known(scope, true, time.Now())
	if g == nil || !isFresh { // a preflight has no cookies that would show whether the request will have any
		if o, _ := v.c.store.table.find(v.c.keys.Of(v.req).ID, h); o == nil || g != nil || o.meta.Load().CORSBySite {
			g = v.c.grants.AwaitPreflight(v.req.Context(), scope, v.newCORSProbe)
		} else {
			g = v.c.grants.Await(v.req.Context(), scope, false, v.newCORSProbe)
		}
	}
	v.extendDeadline()
	media.SetPreflightHeaders(v.w.Header(), h)
	if g != nil {
		cors.SetHeaders(v.w.Header(), g, true)
	}
	v.w.WriteHeader(http.StatusNoContent)
	return true
}

// setErrorCORS lets cross-origin players read an error response for media.
func (v *viewerRequest) setErrorCORS() {
	if v.c.hasMediaRules(media.ClassOfPath(v.req.URL.Path)) {
		cors.SetHeaders(v.w.Header(), v.grantFor(http.StatusBadGateway, false, ""), false)
	}
}

// replaceCORS sets the CORS headers of an uncached media response. isOwn is true if the origin has received the
// viewer's own headers, and not those of a fill.
func (v *viewerRequest) replaceCORS(res *http.Response, isOwn bool) {
	scope, site := v.corsScope(), v.req.Header.Get("Origin")
	bySite, named := cors.DependsOnSite(res.Header), cors.AllowedSite(res.Header)
	v.c.grants.NoteNamed(scope, named)
	var g *cors.Grant
	isForSite := site != "" && (isOwn || named == site)
	if isForSite && res.Header.Get("Access-Control-Allow-Origin") != "*" {
		g = cors.GrantIn(res.Header, site)
	}
	isOpen := isForSite && (res.Header["Access-Control-Allow-Origin"] != nil || !v.c.grants.HasList(scope))
	if g == nil && !isOpen {
		g = v.grantFor(res.StatusCode, bySite, named)
	}
	media.StripCORS(res.Header)
	cors.SetHeaders(res.Header, g, bySite)
}
