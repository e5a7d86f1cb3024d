// Package web routes HTTP requests to the outputs of live streams, and serves the player and index pages. Protocols
// register their URL forms as routes. A file of the same name in the next mode takes precedence over an output.
package web

import (
	"context"
	"errors"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/splitter/internal/live"
	"weir/splitter/internal/timeshift"
)

// Config configures a Router.
type Config struct {
	Feeds    *live.Registry
	Gate     proxy.Admitter
	Next     proxy.Handler     // gets every request that no route serves
	NextFast proxy.FastHandler // the fast path of Next; may be nil
	Log      *zap.Logger
	IsVOD    func(path string) bool // reports whether a path is a page, playlist or segment of a VOD asset
	Index    bool                   // list the streams at "/" and in /playlist.m3u, and the local folders
	Folders  FolderLister           // may be nil
	Channels []string               // paths of the linear channels
	Assets   []string               // paths of the VOD assets that have a mount of their own

	Publishing Publishing         // may be nil
	Timeshift  *timeshift.Archive // may be nil
	Posters    Posters
	EmbedSites []string // see page.Player
}

// Publishing describes the paths that accept publishers. publish.Listing implements it, and documents the methods.
type Publishing interface {
	IsOpen(path string) bool
	Paths() []string
}

// A Router is the splitter's HTTP handler.
type Router struct {
	// FileTimeout is how long a request for a live stream waits for a file of the same name. It may be changed before
	// the first request.
	FileTimeout time.Duration
	// HasWebRTC makes the player page try WHEP. It may be set before the first request.
	HasWebRTC bool
	// RTSPPort, unless it is 0, makes the player page offer an RTSP URL. It may be set before the first request.
	RTSPPort int
	// Thumbnails holds the images for the cards of idle sources.
	Thumbnails *Thumbnails

	cfg     Config
	next    http.Handler // cfg.Next; see WrapNext
	routes  []*Route
	index   routeIndex
	files   fileExistenceCache
	sources catalogCache
	exports listExports
}

// NewRouter returns a router that has only the routes of the player page.
func NewRouter(cfg Config) *Router {
	s := &Router{FileTimeout: defaultFileTimeout, Thumbnails: newThumbnails(), cfg: cfg, files: newFileCache()}
	s.next = cfg.Next
	s.exports.workers = semaphore.NewWeighted(int64(max(1, runtime.GOMAXPROCS(0)/2)))
	s.Handle(Route{
		Kind: proxy.RoutePage, Suffix: "/", Serve: s.servePlayer, ServePast: s.servePlayer, Accepts: acceptsPage,
	})
	s.Handle(Route{Kind: proxy.RoutePreview, Suffix: "/" + posterName, Serve: s.servePoster, IsFor: s.hasPoster})
	return s
}

// WrapNext puts a handler before the next mode, except on the fast path. It must be called before the first request.
func (s *Router) WrapNext(wrap func(next http.Handler) http.Handler) { s.next = wrap(s.next) }

// ServeHTTP implements http.Handler.
func (s *Router) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v := proxy.ViewerFrom(r.Context())
	route := s.resolved(v, r.Method, r.URL.Path)
	if route.Kind == proxy.RouteSession { // it has not been authorized for anything else
		s.entry(route).Serve(w, r.WithContext(proxy.WithViewer(r.Context(), StreamViewer(v, route, live.StreamKey{}))))
		return
	}
	w = s.allowErrorReads(w, r, route)
	if r.Method == http.MethodOptions && route.Stream == "" && s.servePreflight(w, r) || s.serveFolder(w, r) {
		return
	}
	serve := s.handlerFor(r, route)
	if serve == nil {
		s.serveNext(w, r, route)
		return
	}
	var held *nextHandlerWriter
	if !v.Peer && !v.StreamOnly && s.mayBeFile(route) { // a peer has already looked for the file
		switch s.overlapOf(r, route) {
		case search.OnlyFile:
			s.serveNext(w, r, route)
			return
		case search.FileOrStream:
			if !s.entry(route).AwaitsStart || s.cfg.Feeds.Alias(route.Stream) == "" { // no encoder is expected
				v.IsTentative = true
			}
		}
		var served bool
		if held, served = s.tryFile(w, r, route); served {
			return
		}
	}
	if !serve(w, r) && !held.replay() {
		s.serveNext(w, r, route)
	}
}

// servePreflight responds to a CORS preflight request for an output of a known stream, and reports whether r was one.
// Web players cause one by sending Icy-MetaData or Authorization.
func (s *Router) servePreflight(w http.ResponseWriter, r *http.Request) bool {
	route := s.Resolve(http.MethodGet, r.URL.Path)
	isOwn := route.Stream != "" && route.Kind != proxy.RouteVOD && (route.Exists || s.IsKnown(route.Stream)) ||
		s.rootEntry(r.URL.Path) != nil && len(s.cfg.Feeds.Sources()) > 0
	if !isOwn || r.Header["Origin"] == nil || r.Header["Access-Control-Request-Method"] == nil ||
		s.files.present.Contains(fileKey(r)) {
		return false
	}
	h := w.Header()
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Access-Control-Allow-Methods", "GET, HEAD, OPTIONS")
	h["Access-Control-Allow-Headers"] = r.Header["Access-Control-Request-Headers"]
	h.Set("Access-Control-Max-Age", "86400")
	w.WriteHeader(http.StatusNoContent)
	return true
}

// Hit implements proxy.FastHandler, for the routes with a Prefix and for the next mode.
func (s *Router) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	route := s.resolved(p.Viewer, http.MethodGet, p.Path)
	if own := s.reserved(route.Suffix); own != nil {
		isOwn := own.Kind == route.Kind && own.isFor(route.Stream)
		if !isOwn || own.Hit == nil || strings.Contains(p.Query, "utc=") {
			return nil
		}
		if p.RewriteLimit > 0 { // the responses of these routes wait, and their size is not known before
			return nil
		}
		return own.Hit(p, route)
	}
	if s.cfg.NextFast == nil || p.Viewer.StreamOnly || p.Viewer.Publish || !s.mayBeFile(route) {
		return nil
	}
	// ServeHTTP looks for a stream while a file is slow. A blocking reload is for a playlist that the origin has.
	isReload := route.Kind == proxy.RouteSegmented && strings.Contains(p.Query, "_HLS_msn=")
	p.MayBeStream = route.Kind != proxy.RouteFile && !isReload
	h := s.cfg.NextFast.Hit(p)
	if h == nil || proxy.EncodedHeader(h.Header).Status() < http.StatusBadRequest {
		return h
	}
	// There is no such file, but there may be a stream or a list of them.
	if route.Stream != "" || strings.HasSuffix(p.Path, "/") || s.rootEntry(p.Path) != nil ||
		route.Kind == proxy.RouteChannelList {
		h.Done(0)
		return nil
	}
	return h
}

// mayBeFile reports whether an origin's file may be served at the URL of route. It cannot for a Prefix or Resolve
// route, for a published stream other than as NAME.m3u8, or for a publisher that is forwarded.
func (s *Router) mayBeFile(route proxy.Route) bool {
	if route.Alias != "" {
		return false
	}
	return route.Stream == "" || route.Suffix == PlaylistSuffix ||
		route.Suffix != "" && s.reserved(route.Suffix) == nil && !s.cfg.Feeds.HasPublisher(route.Stream)
}

// overlapOf says whether a request for a stream that is not running could start a search among RTMP origins, although
// it may be meant for an HTTP origin.
func (s *Router) overlapOf(r *http.Request, route proxy.Route) search.Overlap {
	if route.Stream == "" || route.Exists || route.Suffix == PlaylistSuffix && s.IsKnown(route.Stream) {
		return search.NoOverlap
	}
	return s.cfg.Feeds.OverlapOf(r, route.Stream)
}

// Precedence reports whether the stream or list of a route is known to exist, and whether an origin's file at the same
// URL is served instead. It contacts no origin.
func (s *Router) Precedence(route proxy.Route) (isKnown, mayBeFile bool) {
	return route.Stream == "" || route.Exists || s.IsKnown(route.Stream), s.mayBeFile(route)
}

var errStreamOnly = errors.New("the credentials cover a stream of this name, but not a file")

// fileRefusal returns the refusal of a file for a StreamOnly viewer. Admission control may have prepared a challenge.
func fileRefusal(v *proxy.Viewer) error {
	if v.StreamCheck != nil && v.StreamCheck.FileRefusal() != nil {
		return v.StreamCheck.FileRefusal()
	}
	return &proxy.Refusal{Reason: proxy.Forbidden, Err: errStreamOnly}
}

// serveNext passes a request to the next mode, unless the viewer is authorized only for a stream.
func (s *Router) serveNext(w http.ResponseWriter, r *http.Request, route proxy.Route) {
	v := proxy.ViewerFrom(r.Context())
	if v.StreamOnly {
		s.Refuse(w, fileRefusal(v))
		return
	}
	if route.IsPage() && route.Kind == proxy.RouteVOD { // it opens the asset, and takes no slot
		release, err := s.cfg.Feeds.ReserveVOD(r.Context(), v, route.Stream)
		if err != nil {
			s.Refuse(w, err)
			return
		}
		defer release()
	}
	s.next.ServeHTTP(w, r)
}

// handlerFor returns the handler of a request, or nil if only the next mode can serve it.
func (s *Router) handlerFor(r *http.Request, route proxy.Route) Handler {
	v, path, entry := proxy.ViewerFrom(r.Context()), r.URL.Path, s.entry(route)
	switch {
	case !isRead(r.Method) && entry == nil, v.Recorded, route.Kind == proxy.RouteVOD:
	case entry != nil && entry.Prefix != "" && !entry.isFor(route.Stream): // an upper tier may have generated the name
	case entry != nil && (entry.Accepts == nil && !v.Peer || entry.Accepts != nil && entry.Accepts(r)):
		return s.authorized(route, entry)
	case v.Peer, entry != nil && route.Stream != path:
	case s.rootEntry(path) != nil:
		return s.rootEntry(path).Serve
	case route.Kind == proxy.RouteChannelList:
		return s.serveChannelList
	case path == "/" && s.cfg.Index && acceptsPage(r):
		return s.serveIndex
	case strings.Contains(r.Header.Get("Accept"), "text/html") && s.lacksPlayerSlash(path):
		return redirectToPlayer
	}
	return nil
}

// authorized returns a handler that authorizes the stream of route, and serves it with a StreamViewer in the context.
func (s *Router) authorized(route proxy.Route, entry *Route) Handler {
	return func(w http.ResponseWriter, r *http.Request) bool {
		var serve Handler
		v, err := s.authorize(r.Context(), r.Header, route)
		if err == nil {
			serve, err = s.liveOrPast(v, entry)
		}
		switch {
		case err == nil:
			return serve(w, r.WithContext(proxy.WithViewer(r.Context(), v)))
		case !s.IsKnown(route.Stream): // probably a missing segment
			return false
		}
		s.Refuse(w, err)
		return true
	}
}

// liveOrPast returns the handler for the time that v asks for, or a refusal if the route cannot serve that time.
func (s *Router) liveOrPast(v *proxy.Viewer, entry *Route) (Handler, error) {
	if v.Peer || v.Publish || !live.AsksForPast(v.Query) {
		return entry.Serve, nil
	}
	isRecorded := s.cfg.Timeshift.Keeps(v.Route.Stream) > 0 && !KeyOf(v).HasConnect()
	if isRecorded && entry.ServePast != nil {
		return entry.ServePast, nil
	}
	return entry.Serve, KeyOf(v).CheckLive(v.Query, isRecorded)
}

// authorize returns the StreamViewer of a request, and an error if its credentials do not cover the stream of route.
func (s *Router) authorize(ctx context.Context, h http.Header, route proxy.Route) (*proxy.Viewer, error) {
	v := live.WithHeader(proxy.ViewerFrom(ctx), h)
	v = StreamViewer(v, route, s.FeedKey(v, route))
	if v.StreamCheck != nil {
		return v, v.StreamCheck.CheckStream(ctx, v)
	}
	return v, nil
}

// isLive reports whether the splitter can serve a request itself, so that it need not keep waiting for the next mode to
// look for a file. It may start the feed.
func (s *Router) isLive(ctx context.Context, r *http.Request, route proxy.Route) bool {
	switch {
	case route.Stream == "": // an origin's home page or list may be slow; other such requests are redirects to a stream
		return r.URL.Path != "/" && route.Kind != proxy.RouteChannelList
	case route.Kind == proxy.RoutePublish:
		return true
	case route.Suffix == PlaylistSuffix:
		isOwn := s.cfg.Feeds.HasPublisher(route.Stream) || s.cfg.Feeds.IsSource(route.Stream)
		if !isOwn || !proxy.Sleep(ctx, playlistTimeout-s.FileTimeout) {
			return false
		}
	// A name with an extension, such as .ts, is usually an origin's file unless the stream is known. Keep waiting for
	// it.
	case strings.HasPrefix(route.Suffix, ".") && !s.IsKnown(route.Stream):
		return false
	}
	v, err := s.authorize(ctx, r.Header, route)
	if err != nil {
		return false
	}
	if route.Kind == proxy.RoutePreview {
		return s.cfg.Feeds.Active(s.cfg.Feeds.KeyFor(v, KeyOf(v))) != nil || s.cfg.Feeds.IsSource(route.Stream)
	}
	_, err = s.OpenFeed(ctx, v)
	return err == nil
}

// IsKnown reports whether path is a configured source or channel, a running feed, a published stream or a VOD asset. It
// contacts no origin. A feed that has not opened shows only that another viewer has requested the path.
func (s *Router) IsKnown(path string) bool {
	isAsset := s.cfg.IsVOD(path+"/") && !strings.Contains(path[strings.LastIndexByte(path, '/'):], ".")
	isConfigured := isAsset || s.cfg.Feeds.IsSource(path) || slices.Contains(s.cfg.Channels, path)
	hasPlayed := func(f *live.Feed) bool { return f.IsOpen() && !f.IsResponse() }
	return isConfigured || slices.ContainsFunc(s.cfg.Feeds.AtPath(path), hasPlayed) || s.cfg.Feeds.HasPublisher(path)
}
