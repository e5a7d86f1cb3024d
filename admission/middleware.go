package admission

import (
	"context"
	"net/http"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/traffic/httprule"
)

// A middleware is the part of admission control that works on HTTP responses; see Gate.Wrap. Requests that need none of
// it reach the next handler with their original ResponseWriter.
type middleware struct {
	next        proxy.Handler
	hitter      proxy.FastHandler // next, if it is one
	streams     *proxiedStreams
	viewers     viewerTracker
	pace        proxy.BitRate // 0 disables pacing
	burst       proxy.Bytes
	cookie      string   // name of the token cookie; empty disables it
	tokenParams []string // query parameters that may carry a token
	tokenParam  string   // query parameter added to playlist URIs; empty disables that
	templates   *templateCache
	rules       func() *httprule.Set // may be nil
}

// A viewerTracker is the part of a Gate that the middleware needs.
type viewerTracker interface {
	isPlaying(*proxy.Viewer) bool
	beginPage(*proxy.Viewer) *pageRequest
	refusePost(http.ResponseWriter, *http.Request, *proxy.Refusal)
	whepSessions() whepSessions
}

// newMiddleware wraps next. Its Hit may be called only if it has a hitter.
func newMiddleware(next proxy.Handler, o *Options, s *proxiedStreams, viewers viewerTracker) *middleware {
	w := &middleware{
		next: next, streams: s, viewers: viewers, pace: o.DownloadRate, burst: o.DownloadBurst,
		tokenParams: o.credentials().TokenParameters(), rules: o.rules,
	}
	switch o.TokenTransport {
	case "cookie":
		w.cookie, w.tokenParam = o.Cookie, w.tokenParams[0]
	case "query", "path":
		w.tokenParam = w.tokenParams[0]
	}
	w.templates = newTemplateCache(w.tokenParam)
	w.hitter, _ = next.(proxy.FastHandler)
	return w
}

// ServeRTSP implements proxy.Handler. RTSP connections pass through unchanged.
func (m *middleware) ServeRTSP(ctx context.Context, c *proxy.RTSPConn) { m.next.ServeRTSP(ctx, c) }

// ServeHTTP implements proxy.Handler.
func (m *middleware) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	v := proxy.ViewerFrom(r.Context())
	plan := m.planFor(v, r.Method, r.URL.Path, kindOf(v, r.URL.Path))
	if plan.has(needsOfferCheck) {
		m.serveUnlistedPost(rw, r, &plan)
		return
	}
	m.follow(rw, r, &plan)
}

// follow serves a request according to its plan.
func (m *middleware) follow(rw http.ResponseWriter, r *http.Request, plan *responsePlan) {
	if plan.has(needsVODCheck | needsEndlessCheck) {
		a := &liveGuardWriter{ResponseWriter: rw, req: r}
		defer a.recoverAbort()
		rw = a
	}
	if plan.has(needsToken) {
		m.serveWithToken(rw, r, plan)
		return
	}
	if plan.has(needsPageSlot) && !hasMediaSession(r) {
		if page := m.viewers.beginPage(proxy.ViewerFrom(r.Context())); page != nil {
			m.servePage(&pageWriter{ResponseWriter: rw, req: r, page: page}, r, plan)
			return
		}
	}
	m.serve(rw, r, plan)
}

func (m *middleware) servePage(w *pageWriter, r *http.Request, plan *responsePlan) {
	defer w.page.end()
	defer w.finish()
	page := w.page
	m.serve(w, r, plan)
	if !w.isStream && r.Context().Err() == nil {
		page.gate.notePage(page.viewer, w.status)
	}
}

func (m *middleware) serve(rw http.ResponseWriter, r *http.Request, plan *responsePlan) {
	if !plan.has(needsSample | needsPacing | needsCookie) {
		m.next.ServeHTTP(rw, r)
		return
	}
	a := m.newWriter(rw, r, plan)
	defer a.endSample()
	m.next.ServeHTTP(a, r) // a panic skips finish, so that a truncated playlist is not parsed
	a.finish()
}

func (m *middleware) newWriter(rw http.ResponseWriter, r *http.Request, plan *responsePlan) *responseWriter {
	return &responseWriter{
		ResponseWriter: rw, middleware: m, rc: http.NewResponseController(rw), req: r, kind: plan.kind, path: r.URL.Path,
		parsePlaylist: plan.has(needsSample), canPace: plan.has(needsPacing), cookie: plan.cookie, twin: plan.twin,
	}
}

// Hit implements proxy.FastHandler. A cached file that is named like a clip is an origin's, so its name gives its kind.
func (m *middleware) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	method := http.MethodGet
	if p.Head {
		method = http.MethodHead
	}
	plan := m.planFor(p.Viewer, method, p.Path, playlist.Of(p.Path))
	return m.hit(p, &plan)
}

// hit declines a response with any need that is not in fastNeeds.
func (m *middleware) hit(p *proxy.FastRequest, plan *responsePlan) *proxy.FastResponse {
	switch {
	case plan.has(^fastNeeds):
		return nil
	case plan.has(needsToken):
		return m.hitWithToken(p, plan.token)
	case plan.has(needsSample):
		return m.hitManifest(p)
	case plan.has(needsPageSlot):
		if page := m.viewers.beginPage(p.Viewer); page != nil {
			return m.hitPage(p, page)
		}
	}
	return m.hitter.Hit(p)
}

// hitManifest returns the next handler's response for a manifest, and samples its body when that is due. The request
// that has fetched it may have had none, because it was a HEAD or got a 304.
func (m *middleware) hitManifest(p *proxy.FastRequest) *proxy.FastResponse {
	h := m.hitter.Hit(p)
	if h != nil && !p.Viewer.Route.Exists && len(h.Body) > 0 && m.streams.declared.BeginSample(p.Path) {
		defer m.streams.declared.EndSample()
		m.streams.sampleHit(p.Path, h)
	}
	return h
}
