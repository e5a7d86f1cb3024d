package cache

import (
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
	m.CORSBySite = m.CORSBySite || cors.MayGrantCredentials(m.Header)
	media.StripCORS(m.Header)
}

func (v *viewerRequest) corsScope() cors.Scope {
	return cors.NewScope(v.req.Header.Get("Origin"), v.c.keys.Of(v.req).Host(), v.req.URL.Path)
}

// grantFor returns the grant of the viewer's site for a response, or nil. bySite is objectMetadata.CORSBySite. It may
// wait for the origin, except for an error response.
func (v *viewerRequest) grantFor(status int, bySite bool) *cors.Grant {
	switch h := v.req.Header; {
	case h["Origin"] == nil:
		return nil
	case status >= http.StatusBadRequest:
		g, _ := v.c.grants.Known(v.corsScope(), time.Now())
		return g
	case bySite || h["Cookie"] != nil || proxy.ViewerFrom(v.req.Context()).Cookie != "":
		return v.awaitGrant(v.corsScope())
	}
	return nil
}

func (v *viewerRequest) awaitGrant(scope cors.Scope) *cors.Grant {
	newRequest := func() *http.Request { return v.fillRequest().httpRequest(context.Background()) }
	return v.c.grants.Await(v.req.Context(), scope, newRequest)
}

// fetchHeader sends req in the background context, and discards the response's body.
func (c *Cache) fetchHeader(req *http.Request) (*http.Response, error) {
	ctx, idle := originbody.WithIdleTimeout(c.background.ctx, c.opt.Timeout)
	defer idle.Stop()
	res, err := c.roundTrip(req.WithContext(ctx), nil)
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
	g, isFresh := v.c.grants.Known(scope, time.Now())
	if g == nil || !isFresh { // a preflight has no cookies that would show whether the request will have any
		if o, _ := v.c.store.table.find(v.c.keys.Of(v.req).ID, h); o == nil || g != nil || o.meta.Load().CORSBySite {
			scope.IsPreflight = true
			g = v.awaitGrant(scope)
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
		cors.SetHeaders(v.w.Header(), v.grantFor(http.StatusBadGateway, false), false)
	}
}

// replaceCORS sets the CORS headers of an uncached media response. isOwn is true if the origin has received the
// viewer's own headers, and not those of a fill.
func (v *viewerRequest) replaceCORS(res *http.Response, isOwn bool) {
	bySite, g := cors.MayGrantCredentials(res.Header), cors.GrantIn(res.Header, v.req.Header.Get("Origin"))
	if g == nil && !isOwn {
		g = v.grantFor(res.StatusCode, bySite)
	}
	media.StripCORS(res.Header)
	cors.SetHeaders(res.Header, g, bySite)
}
