package cache

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/cache/media"
	"weir/cache/rules"
	"weir/proxy"
	"weir/proxy/forward"
	"weir/proxy/playlist"
)

// Media is cached once for all sites, and normally served with "Access-Control-Allow-Origin: *". Browsers reject that
// for a request with credentials (Fetch §4.9). If there is a sign that the origin or the page uses credentials, the
// cache therefore asks the origin about the page's site, and remembers the answer apart from the objects.

const (
	corsTTL        = time.Minute
	corsFailureTTL = 5 * time.Second
	maxCORSWait    = 2 * time.Second // how long a slow origin may delay a cached response
	maxCORSBytes   = 1024            // of the site and the exposed headers in one answer
	maxCORSProbes  = 256             // in flight; beyond that, sites get the previous answer or none
)

// A corsGrantScope says which requests one CORS answer of the origin applies to.
type corsGrantScope struct {
	site        string // the Origin header
	host        string
	path        string // of one file, or of a directory of segments
	isPreflight bool
}

func newCORSGrantScope(site, host, path string) corsGrantScope {
	if playlist.Of(path).IsStreamResource() {
		path = dirOf(path)
	}
	return corsGrantScope{site: site, host: host, path: path}
}

// A corsGrant holds the response headers that let one site read a response with credentials.
type corsGrant struct {
	header http.Header
	text   []byte // header, serialized for the fast path
}

// grantIn returns the grant that an origin's response header makes to site, or nil.
func grantIn(h http.Header, site string) *corsGrant {
	exposed := strings.Join(h["Access-Control-Expose-Headers"], ", ")
	if site == "" || site == "*" || rules.SingleValue(h, "Access-Control-Allow-Origin") != site ||
		!allowsCredentials(h) || len(site) > maxCORSBytes {
		return nil
	}
	g := http.Header{"Access-Control-Allow-Credentials": {"true"}, "Vary": {"Origin"}}
	media.AllowCORS(g)
	g["Access-Control-Allow-Origin"] = []string{strings.Clone(site)}
	if exposed != "" && len(site)+len(exposed) <= maxCORSBytes {
		g.Set("Access-Control-Expose-Headers", g.Get("Access-Control-Expose-Headers")+", "+exposed)
	}
	return &corsGrant{g, forward.AppendFields(nil, g)}
}

func allowsCredentials(h http.Header) bool {
	return h.Get("Access-Control-Allow-Credentials") == "true"
}

// mayGrantCredentials reports whether an origin's response suggests that some site may read it with credentials.
func mayGrantCredentials(h http.Header) bool {
	return allowsCredentials(h) || variesByOrigin(h) && !media.ReflectsOrigin(h)
}

func variesByOrigin(h http.Header) bool {
	names, _ := rules.VaryOf(h)
	return slices.Contains(names, "Origin")
}

// stripCORS removes the origin's CORS headers from m.Header, which must not be shared yet.
func (m *objectMetadata) stripCORS() {
	m.CORSBySite = m.CORSBySite || mayGrantCredentials(m.Header)
	media.StripCORS(m.Header)
}

// setCORSHeaders allows the site of g to read a response, or all sites without credentials if g is nil. bySite is true
// if other sites may get a grant for the same response.
func setCORSHeaders(h http.Header, g *corsGrant, bySite bool) {
	vary := h["Vary"]
	if g != nil {
		maps.Copy(h, g.header)
	} else {
		media.AllowCORS(h)
	}
	if g != nil || bySite {
		h["Vary"] = append(slices.Clip(vary), "Origin")
	}
}

// A corsProbe is one origin request that finds out whether a site has a grant.
type corsProbe struct {
	started  time.Time
	previous *corsGrant    // the expired answer, which stands in while the origin is slow or fails
	done     chan struct{} // closed when the fields below are set
	grant    *corsGrant
	expires  time.Time
}

// answer returns the latest known grant, and whether the probe has finished and not expired. p may be nil.
func (p *corsProbe) answer(now time.Time) (g *corsGrant, isFresh bool) {
	switch {
	case p == nil:
		return nil, false
	case p.isRunning():
		return p.previous, false
	}
	return p.grant, now.Before(p.expires)
}

func (p *corsProbe) isRunning() bool { return !proxy.IsClosed(p.done) }

// knownGrant returns the latest answer for scope without contacting the origin.
func (c *Cache) knownGrant(scope corsGrantScope, now time.Time) (g *corsGrant, isFresh bool) {
	p, _ := c.hints.cors.Get(scope)
	return p.answer(now)
}

func (v *viewerRequest) corsScope() corsGrantScope {
	return newCORSGrantScope(v.req.Header.Get("Origin"), v.c.keys.Of(v.req).Host(), v.req.URL.Path)
}

// grantFor returns the grant of the viewer's site for a response, or nil. bySite is objectMetadata.CORSBySite. It may
// wait for the origin, except for an error response.
func (v *viewerRequest) grantFor(status int, bySite bool) *corsGrant {
	switch h := v.req.Header; {
	case h["Origin"] == nil:
		return nil
	case status >= http.StatusBadRequest:
		g, _ := v.c.knownGrant(v.corsScope(), time.Now())
		return g
	case bySite || h["Cookie"] != nil || proxy.ViewerFrom(v.req.Context()).Cookie != "":
		return v.awaitGrant(v.corsScope())
	}
	return nil
}

// awaitGrant returns the origin's answer for scope, and starts or joins a probe if none is fresh.
func (v *viewerRequest) awaitGrant(scope corsGrantScope) *corsGrant {
	if g, isFresh := v.c.knownGrant(scope, time.Now()); isFresh || len(scope.site) > maxCORSBytes {
		return g
	}
	p := v.joinProbe(scope)
	select {
	case <-p.done:
	case <-time.After(time.Until(p.started.Add(maxCORSWait))):
	case <-v.req.Context().Done():
	}
	g, _ := p.answer(time.Now())
	return g
}

// joinProbe returns the running or fresh probe for scope, and starts one if there is none.
func (v *viewerRequest) joinProbe(scope corsGrantScope) *corsProbe {
	c, now, a := v.c, time.Now(), v.fillRequest()
	c.hints.corsMu.Lock()
	defer c.hints.corsMu.Unlock()
	p, _ := c.hints.cors.Get(scope)
	previous, isFresh := p.answer(now)
	if isFresh || p != nil && p.isRunning() {
		return p
	}
	p = &corsProbe{started: now, previous: previous, grant: previous, done: make(chan struct{})}
	if c.hints.corsProbes.Load() >= maxCORSProbes {
		close(p.done)
		return p
	}
	c.hints.corsProbes.Add(1)
	c.hints.cors.Add(scope, p)
	if !c.background.spawn(func() { c.runProbe(p, scope, a) }) {
		close(p.done)
	}
	return p
}

// runProbe repeats the request a with the site's Origin header. It uses a GET for one byte, because the CORS rules of
// object stores name methods, and often not HEAD.
func (c *Cache) runProbe(p *corsProbe, scope corsGrantScope, a *fillRequest) {
	defer close(p.done)
	defer c.hints.corsProbes.Add(-1)
	ctx, idle := withIdleTimeout(c.background.ctx, c.opt.Timeout)
	defer idle.stop()
	req := a.httpRequest(ctx)
	req.Header.Set("Origin", scope.site)
	if scope.isPreflight {
		req.Method = http.MethodOptions
		req.Header.Set("Access-Control-Request-Method", http.MethodGet)
	} else {
		req.Header.Set("Range", "bytes=0-0")
	}
	res, err := c.roundTrip(req)
	p.expires = time.Now().Add(corsFailureTTL)
	if err != nil {
		return
	}
	res.Body.Close() //nolint:errcheck // only the header matters
	if res.StatusCode >= http.StatusInternalServerError {
		return
	}
	// A GET may have failed because of this viewer, so its lack of a grant must not last for the whole site.
	if p.grant = grantIn(res.Header, scope.site); p.grant != nil || scope.isPreflight ||
		res.StatusCode < http.StatusBadRequest {
		p.expires = time.Now().Add(corsTTL)
	}
}

// servePreflight responds to a CORS preflight request for media, and reports whether the request was one.
func (v *viewerRequest) servePreflight() bool {
	h := v.req.Header
	if h["Origin"] == nil || h["Access-Control-Request-Method"] == nil ||
		!v.c.hasMediaRules(media.ClassOfPath(v.req.URL.Path)) {
		return false
	}
	scope := v.corsScope()
	g, isFresh := v.c.knownGrant(scope, time.Now())
	if g == nil || !isFresh { // a preflight has no cookies that would show whether the request will have any
		if o, _ := v.c.store.table.find(v.c.keys.Of(v.req).ID, h); o == nil || g != nil || o.meta.Load().CORSBySite {
			scope.isPreflight = true
			g = v.awaitGrant(scope)
		}
	}
	v.extendDeadline()
	media.SetPreflightHeaders(v.w.Header(), h)
	if g != nil {
		setCORSHeaders(v.w.Header(), g, true)
	}
	v.w.WriteHeader(http.StatusNoContent)
	return true
}

// setErrorCORS lets cross-origin players read an error response for media.
func (v *viewerRequest) setErrorCORS() {
	if v.c.hasMediaRules(media.ClassOfPath(v.req.URL.Path)) {
		setCORSHeaders(v.w.Header(), v.grantFor(http.StatusBadGateway, false), false)
	}
}

// replaceCORS sets the CORS headers of an uncached media response. isOwn is true if the origin has received the
// viewer's own headers, and not those of a fill.
func (v *viewerRequest) replaceCORS(res *http.Response, isOwn bool) {
	bySite, g := mayGrantCredentials(res.Header), grantIn(res.Header, v.req.Header.Get("Origin"))
	if g == nil && !isOwn {
		g = v.grantFor(res.StatusCode, bySite)
	}
	media.StripCORS(res.Header)
	setCORSHeaders(res.Header, g, bySite)
}
