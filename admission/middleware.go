package admission

import (
	"context"
	"net/http"

	"weir/proxy"
	"weir/proxy/playlist"
)

// A wrapper is what the gate does around the ladder: it learns from playlists
// that go by, has viewers keep their token, in a cookie or in what playlists
// name, paces downloads, and refuses what may be live to viewers who may have
// recordings only.
// What needs none of that passes untouched.
type middleware struct {
	next        proxy.Handler
	streams     *streamIndex
	isPlaying   func(*proxy.Viewer) bool // the stream of a file's folder
	pace        proxy.BitRate            // 0 for none
	burst       proxy.Bytes
	cookie      string   // its name; "" for none
	tokenParams []string // of parameters that carry a token
	tokenParam  string   // name of the parameter that URIs in playlists get; "" for none
}

// newWrap returns a proxy.Hitter if next is one.
func newMiddleware(next proxy.Handler, o *Options, s *streamIndex, watches func(*proxy.Viewer) bool) proxy.Handler {
	w := &middleware{next: next, streams: s, isPlaying: watches, pace: o.Pace, burst: o.Burst, tokenParams: o.credentials().TokenParameters()}
	switch o.Carry {
	case "cookie":
		w.cookie = o.Cookie
	case "query":
		w.tokenParam = w.tokenParams[0]
	}
	if h, ok := next.(proxy.FastHandler); ok {
		return &hitMiddleware{w, h}
	}
	return w
}

// ServeRTSP implements proxy.Handler: nothing of RTSP is to be done here.
func (w *middleware) ServeRTSP(ctx context.Context, c *proxy.RTSPConn) { w.next.ServeRTSP(ctx, c) }

// ServeHTTP implements proxy.Handler.
func (w *middleware) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	if proxy.ViewerFrom(r.Context()).Recorded {
		a := &vodOnlyWriter{ResponseWriter: rw, req: r}
		defer a.recoverAbort()
		rw = a
	}
	if token := w.playlistToken(proxy.ViewerFrom(r.Context()), r.URL.Path); token != "" {
		w.serveWithToken(rw, r, token)
		return
	}
	w.serve(rw, r)
}

func (w *middleware) serve(rw http.ResponseWriter, r *http.Request) {
	a := w.newWriter(rw, r)
	if a == nil {
		w.next.ServeHTTP(rw, r)
		return
	}
	w.next.ServeHTTP(a, r) // a panic is an answer that breaks off: there is nothing to learn from it
	a.finish()
}

// answer returns nil for a request that needs none.
func (w *middleware) newWriter(rw http.ResponseWriter, r *http.Request) *responseWriter {
	k := playlist.Of(r.URL.Path)
	if k.IsStreamResource() || k == playlist.Asset {
		return nil
	}
	v, get := proxy.ViewerFrom(r.Context()), r.Method == http.MethodGet
	parsePlaylist, canPace, cookie := get && k.IsManifest(), get && w.canPace(v, k), cookieFor(w.cookie, v, k)
	if !parsePlaylist && !canPace && cookie == nil {
		return nil
	}
	return &responseWriter{
		ResponseWriter: rw, middleware: w, rc: http.NewResponseController(rw), req: r,
		kind: k, path: r.URL.Path, parsePlaylist: parsePlaylist, canPace: canPace, cookie: cookie,
	}
}

// paces reports whether answers may be paced. If the name does not tell, that depends on their
// header. Numbered media is a segment for viewers who watch the stream beside it. Peers have viewers
// of their own, and pace those.
func (w *middleware) canPace(v *proxy.Viewer, k playlist.Kind) bool {
	return w.pace > 0 && (isStandalone(k) || k == playlist.Unknown) && !v.Peer && !(k == playlist.Numbered && w.isPlaying(v))
}

// A hitWrapper is a wrapper around a proxy.Hitter.
type hitMiddleware struct {
	*middleware
	hitter proxy.FastHandler
}

var _ proxy.FastHandler = (*hitMiddleware)(nil)

// Hit implements proxy.Hitter. It leaves to ServeHTTP what may have to be paced,
// what a cookie is due with, and what has to be a recording. A playlist at hand has gone by before.
func (w *hitMiddleware) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	k := playlist.Of(p.Path)
	if p.Viewer.Recorded || !p.Head && w.canPace(p.Viewer, k) || cookieFor(w.cookie, p.Viewer, k) != nil || w.playlistToken(p.Viewer, p.Path) != "" {
		return nil
	}
	return w.hitter.Hit(p)
}
