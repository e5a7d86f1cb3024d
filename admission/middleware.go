package admission

import (
	"context"
	"net/http"

	"weir/proxy"
	"weir/proxy/httprule"
	"weir/proxy/playlist"
)

// A middleware is the part of admission control that works on HTTP responses; see Gate.Wrap. Requests that need none of
// it reach the next handler with their original ResponseWriter.
type middleware struct {
	next        proxy.Handler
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
	beginPage(*proxy.Viewer, playlist.Kind) *pageRequest
}

// newMiddleware wraps next. The result is a proxy.FastHandler if next is one.
func newMiddleware(next proxy.Handler, o *Options, s *proxiedStreams, viewers viewerTracker) proxy.Handler {
	w := &middleware{
		next: next, streams: s, viewers: viewers, pace: o.Pace, burst: o.Burst,
		tokenParams: o.credentials().TokenParameters(), rules: o.rules,
	}
	switch o.Carry {
	case "cookie":
		w.cookie, w.tokenParam = o.Cookie, w.tokenParams[0]
	case "query":
		w.tokenParam = w.tokenParams[0]
	}
	w.templates = newTemplateCache(w.tokenParam)
	if h, ok := next.(proxy.FastHandler); ok {
		return &fastMiddleware{w, h}
	}
	return w
}

// ServeRTSP implements proxy.Handler. RTSP connections pass through unchanged.
func (m *middleware) ServeRTSP(ctx context.Context, c *proxy.RTSPConn) { m.next.ServeRTSP(ctx, c) }

// ServeHTTP implements proxy.Handler.
func (m *middleware) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	v := proxy.ViewerFrom(r.Context())
	if v.Recorded {
		a := &vodOnlyWriter{ResponseWriter: rw, req: r}
		defer a.recoverAbort()
		rw = a
	}
	if token := m.playlistToken(v, r.URL.Path); token != "" {
		m.serveWithToken(rw, r, token)
		return
	}
	if page := m.beginPage(r, v); page != nil {
		m.servePage(&pageWriter{ResponseWriter: rw, req: r, page: page}, r)
		return
	}
	m.serve(rw, r)
}

func (m *middleware) beginPage(r *http.Request, v *proxy.Viewer) *pageRequest {
	if hasMediaSession(r) {
		return nil
	}
	return m.viewers.beginPage(v, kindOf(v, r.URL.Path))
}

func (m *middleware) servePage(w *pageWriter, r *http.Request) {
	defer w.page.end()
	defer w.finish()
	page := w.page
	m.serve(w, r)
	if !w.isStream && r.Context().Err() == nil {
		page.gate.notePage(page.viewer, w.status)
	}
}

func (m *middleware) serve(rw http.ResponseWriter, r *http.Request) {
	a := m.newWriter(rw, r)
	if a == nil {
		m.next.ServeHTTP(rw, r)
		return
	}
	defer a.endSample()
	m.next.ServeHTTP(a, r) // a panic skips finish, so that a truncated playlist is not parsed
	a.finish()
}

// newWriter returns a responseWriter for the request, or nil if the response needs no processing.
func (m *middleware) newWriter(rw http.ResponseWriter, r *http.Request) *responseWriter {
	v, get := proxy.ViewerFrom(r.Context()), r.Method == http.MethodGet
	k := kindOf(v, r.URL.Path)
	if k.IsStreamResource() || k == playlist.Asset {
		return nil
	}
	parsePlaylist, canPace, cookie := get && k.IsManifest(), get && m.canPace(v, k), cookieFor(m.cookie, v, k)
	parsePlaylist = parsePlaylist && v.Route.Kind != proxy.RouteChannelList // it lists streams, not variants
	if !parsePlaylist && !canPace && cookie == nil {
		return nil
	}
	return &responseWriter{
		ResponseWriter: rw, middleware: m, rc: http.NewResponseController(rw), req: r,
		kind: k, path: r.URL.Path, parsePlaylist: parsePlaylist, canPace: canPace, cookie: cookie,
	}
}

// kindOf returns the kind of the file at path that v requests. A clip is a download, although clip.ts is named like a
// segment.
func kindOf(v *proxy.Viewer, path string) playlist.Kind {
	if v.Route.Kind == proxy.RouteClip {
		return playlist.Download
	}
	return playlist.Of(path)
}

// canPace reports whether the request may be for a file download, whose bitrate Options.Pace limits. pacerFor makes the
// final decision from the response header. A numbered file such as clip7.mp4 is a segment, not a download, if the
// viewer is playing the stream in its folder. Requests from other edges are not paced, because they pace their own
// viewers.
func (m *middleware) canPace(v *proxy.Viewer, k playlist.Kind) bool {
	return m.pace > 0 && (isStandalone(k) || k == playlist.Unknown) && !v.Peer &&
		!(k == playlist.Numbered && m.viewers.isPlaying(v))
}

// A fastMiddleware is a middleware that also offers the proxy.FastHandler fast path.
type fastMiddleware struct {
	*middleware
	hitter proxy.FastHandler
}

var _ proxy.FastHandler = (*fastMiddleware)(nil)

// Hit implements proxy.FastHandler. It declines responses that need pacing, a cookie or a check for live content.
func (m *fastMiddleware) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	k := playlist.Of(p.Path)
	isPaced := !p.Head && m.canPace(p.Viewer, k)
	if p.Viewer.Recorded || isPaced || cookieFor(m.cookie, p.Viewer, k) != nil {
		return nil
	}
	if token := m.playlistToken(p.Viewer, p.Path); token != "" {
		return m.hitWithToken(p, token)
	}
	if k.IsManifest() {
		return m.hitManifest(p)
	}
	if page := m.viewers.beginPage(p.Viewer, k); page != nil {
		return m.hitPage(p, page)
	}
	return p.OfferTo(m.hitter)
}

// hitManifest returns the next handler's response for a manifest, and samples its body when that is due. The request
// that has fetched it may have had none, because it was a HEAD or got a 304.
func (m *fastMiddleware) hitManifest(p *proxy.FastRequest) *proxy.FastResponse {
	h := p.OfferTo(m.hitter)
	isOwn := p.Viewer.Route.Exists || p.Viewer.Route.Kind == proxy.RouteChannelList
	if h != nil && !isOwn && len(h.Body) > 0 && m.streams.declared.BeginSample(p.Path) {
		defer m.streams.declared.EndSample()
		m.streams.sampleHit(p.Path, h)
	}
	return h
}
