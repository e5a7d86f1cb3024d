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
type wrapper struct {
	next    proxy.Handler
	streams *streams
	watches func(*proxy.Viewer) bool // the stream of a file's folder
	pace    proxy.BitRate            // 0 for none
	burst   proxy.Bytes
	cookie  string   // its name; "" for none
	names   []string // of parameters that carry a token
	carry   string   // name of the parameter that URIs in playlists get; "" for none
}

// newWrap returns a proxy.Hitter if next is one.
func newWrap(next proxy.Handler, o *Options, s *streams, watches func(*proxy.Viewer) bool) proxy.Handler {
	w := &wrapper{next: next, streams: s, watches: watches, pace: o.Pace, burst: o.Burst, names: o.credentials().Parameters()}
	switch o.Carry {
	case "cookie":
		w.cookie = o.Cookie
	case "query":
		w.carry = w.names[0]
	}
	if h, ok := next.(proxy.FastHandler); ok {
		return &hitWrapper{w, h}
	}
	return w
}

// ServeRTSP implements proxy.Handler: nothing of RTSP is to be done here.
func (w *wrapper) ServeRTSP(ctx context.Context, c *proxy.RTSPConn) { w.next.ServeRTSP(ctx, c) }

// ServeHTTP implements proxy.Handler.
func (w *wrapper) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	if proxy.ViewerFrom(r.Context()).Recorded {
		a := &recorded{ResponseWriter: rw, req: r}
		defer a.end()
		rw = a
	}
	if token := w.carries(proxy.ViewerFrom(r.Context()), r.URL.Path); token != "" {
		w.serveCarried(rw, r, token)
		return
	}
	w.serve(rw, r)
}

func (w *wrapper) serve(rw http.ResponseWriter, r *http.Request) {
	a := w.answer(rw, r)
	if a == nil {
		w.next.ServeHTTP(rw, r)
		return
	}
	w.next.ServeHTTP(a, r) // a panic is an answer that breaks off: there is nothing to learn from it
	a.end()
}

// answer returns nil for a request that needs none.
func (w *wrapper) answer(rw http.ResponseWriter, r *http.Request) *answer {
	k := playlist.Of(r.URL.Path)
	if k.IsStreamResource() || k == playlist.Asset {
		return nil
	}
	v, get := proxy.ViewerFrom(r.Context()), r.Method == http.MethodGet
	learns, paces, cookie := get && k.IsManifest(), get && w.paces(v, k), cookieFor(w.cookie, v, k)
	if !learns && !paces && cookie == nil {
		return nil
	}
	return &answer{
		ResponseWriter: rw, w: w, rc: http.NewResponseController(rw), req: r,
		kind: k, path: r.URL.Path, learns: learns, paces: paces, cookie: cookie,
	}
}

// paces reports whether answers may be paced. If the name does not tell, that depends on their
// header. Numbered media is a segment for viewers who watch the stream beside it. Peers have viewers
// of their own, and pace those.
func (w *wrapper) paces(v *proxy.Viewer, k playlist.Kind) bool {
	return w.pace > 0 && (isSingle(k) || k == playlist.Unknown) && !v.Peer && !(k == playlist.Numbered && w.watches(v))
}

// A hitWrapper is a wrapper around a proxy.Hitter.
type hitWrapper struct {
	*wrapper
	hitter proxy.FastHandler
}

var _ proxy.FastHandler = (*hitWrapper)(nil)

// Hit implements proxy.Hitter. It leaves to ServeHTTP what may have to be paced,
// what a cookie is due with, and what has to be a recording. A playlist at hand has gone by before.
func (w *hitWrapper) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	k := playlist.Of(p.Path)
	if p.Viewer.Recorded || !p.Head && w.paces(p.Viewer, k) || cookieFor(w.cookie, p.Viewer, k) != nil || w.carries(p.Viewer, p.Path) != "" {
		return nil
	}
	return w.hitter.Hit(p)
}
