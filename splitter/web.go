package splitter

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weir/proxy"
	"weir/splitter/page"
)

// mp4Name is what the MP4 of a feed is called, below the feed's path.
const mp4Name = "/live.mp4"

// ServeHTTP implements proxy.Handler. A new output needs a suffix in routeSuffix, a case in handlerFor, an output in
// each feed, and an end in bye.go. A file of the same name in the next mode takes precedence over an output.
func (s *Splitter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v := proxy.ViewerFrom(r.Context())
	route := s.routeOf(v, r.Method, r.URL.Path)
	serve := s.handlerFor(r, route)
	if serve == nil {
		s.serveNext(w, r, route)
		return
	}
	if route.Stream != "" {
		serve = s.asStream(route, serve)
	}
	var o *nextAnswer
	if !v.Peer && !v.StreamOnly && mayBeFile(route) { // a peer has looked for the file already
		var answered bool
		if o, answered = s.offer(w, r, route); answered {
			return
		}
	}
	if !serve(w, r) && !o.replay() {
		s.serveNext(w, r, route)
	}
}

// mayBeFile reports whether an origin may have a file at the URL of route. That is not so for names that only Weir
// generates, for multicast groups and for SDP files.
func mayBeFile(route proxy.Route) bool {
	return route.Stream == "" || route.Suffix != "" && !isOwnHLSName(route.Suffix)
}

var errStreamOnly = errors.New("the credentials cover a stream of this name, but not a file")

// serveNext passes a request to the next mode, unless the viewer is authorized only for a stream.
func (s *Splitter) serveNext(w http.ResponseWriter, r *http.Request, route proxy.Route) {
	v := proxy.ViewerFrom(r.Context())
	if v.StreamOnly {
		s.refuseHTTP(w, &proxy.Refusal{Reason: proxy.Forbidden, Err: errStreamOnly})
		return
	}
	if route.IsPage() && route.Kind == proxy.RouteVOD { // it opens the asset, and takes no slot
		release, err := s.reserveVOD(r.Context(), v, route.Stream)
		if err != nil {
			s.refuseHTTP(w, err)
			return
		}
		defer release()
	}
	s.env.Next.ServeHTTP(w, r)
}

// A routeHandler serves a request, or reports false without writing anything if there is no such stream.
type routeHandler func(http.ResponseWriter, *http.Request) bool

// handlerFor returns the handler of a request, or nil if only the next mode can serve it.
func (s *Splitter) handlerFor(r *http.Request, route proxy.Route) routeHandler {
	v, path, accept := proxy.ViewerFrom(r.Context()), r.URL.Path, r.Header.Get("Accept")
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead, v.Recorded, route.Kind == proxy.RouteVOD:
	case route.Kind == proxy.RouteSDP:
		return s.describe
	case route.Kind == proxy.RouteContinuous && route.Suffix == "":
		return s.serveGroup
	case v.Peer && route.Kind == proxy.RouteSegmented && r.Header.Get(liveField) != "":
		return s.playlists
	case v.Peer:
	case route.Suffix == mp4Name:
		return s.withFeed(s.serveMP4)
	case route.Suffix == transportEnding:
		return s.withFeed(s.serveTransport)
	case isRadio(route.Suffix):
		return s.withFeed(s.serveRadio)
	case route.Suffix == indexName && strings.Contains(r.URL.RawQuery, "_HLS_"): // ours has no parts
	case route.Kind == proxy.RoutePreview:
		return s.glance
	case route.Kind == proxy.RouteSegmented:
		return s.playlists
	case route.Kind == proxy.RoutePage && readsPages(accept):
		return s.page
	case path == "/" && readsPages(accept) && s.opt.Index != "off":
		return s.index
	case !strings.HasSuffix(path, "/") && strings.Contains(accept, "text/html") && s.knows(path):
		return s.toPage
	}
	return nil
}

// asStream returns a handler that authorizes the stream of route and calls serve with a streamViewer in the context.
func (s *Splitter) asStream(route proxy.Route, serve routeHandler) routeHandler {
	return func(w http.ResponseWriter, r *http.Request) bool {
		v, err := s.authorize(r.Context(), route)
		switch {
		case err == nil:
			return serve(w, r.WithContext(proxy.WithViewer(r.Context(), v)))
		case !s.knows(route.Stream): // probably a missing segment
			return false
		}
		s.refuseHTTP(w, err)
		return true
	}
}

// authorize returns the streamViewer of a request, and an error if its credentials do not cover the stream of route.
func (s *Splitter) authorize(ctx context.Context, route proxy.Route) (*proxy.Viewer, error) {
	v := proxy.ViewerFrom(ctx)
	v = streamViewer(v, route, s.feedName(v, route))
	if v.StreamCheck != nil {
		return v, v.StreamCheck.CheckStream(ctx, v)
	}
	return v, nil
}

// isLive reports whether the splitter can serve a request that the next mode is slow to respond to.
func (s *Splitter) isLive(ctx context.Context, path string, route proxy.Route) bool {
	switch {
	case route.Stream == "":
		return path != "/" // a home page may be slow; other such requests are redirects to a known stream
	case strings.HasPrefix(route.Suffix, ".") && !s.knows(route.Stream): // most such names are files, which may be slow
		return false
	}
	v, err := s.authorize(ctx, route)
	if err != nil {
		return false
	}
	if route.Kind == proxy.RoutePreview {
		return s.activeFeed(routedName(v)) != nil
	}
	_, err = s.openFeed(ctx, v)
	return err == nil
}

// knows reports whether a path is that of a configured source, of a feed that runs, or of a film. It asks no origin.
func (s *Splitter) knows(path string) bool {
	return s.isFilm(path+"/") && !strings.Contains(path[strings.LastIndexByte(path, '/'):], ".") || proxy.OriginsOf(s.env.Upstream).Source(path) || slices.ContainsFunc(s.list(), func(f *feed) bool { return f.path == path })
}

// toPage leads a browser to the feed's page when the slash was forgotten.
func (s *Splitter) toPage(w http.ResponseWriter, r *http.Request) bool {
	to := url.URL{Path: r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:] + "/", RawQuery: r.URL.RawQuery}
	http.Redirect(w, r, to.String(), http.StatusFound)
	return true
}

// readsPages reports whether a client takes HTML: browsers say so, and tools take anything.
func readsPages(accept string) bool {
	return accept == "" || accept == "*/*" || strings.Contains(accept, "text/html")
}

// own are the parameters that players of feeds over HTTP take for themselves.
var own = append(proxy.QueryFilter{"_hls_*"}, page.PlayerParams...)

// openFeed returns the feed of a streamViewer, and starts it if necessary.
func (s *Splitter) openFeed(ctx context.Context, v *proxy.Viewer) (*feed, error) {
	f, err := s.lookup(ctx, v, routedName(v))
	if suffix := v.Route.Suffix; err == nil && suffix != "" && suffix != transportEnding && !v.Route.IsPage() {
		f.apart.ready(ctx)
	}
	return f, err
}

// activeFeed returns the feed n if it is playing, or nil. It never starts a pull.
func (s *Splitter) activeFeed(n name) *feed {
	f := s.feedNamed(n)
	if f == nil || f.opens() || f.err != nil {
		return nil
	}
	return f
}

// unknownTo reports whether an error says that the origins have no such live stream.
func unknownTo(err error) bool {
	if errors.Is(err, errStored) {
		return true
	}
	switch proxy.Refused(err).Reason {
	case proxy.NotFound, proxy.NoOrigin, proxy.NotLive:
		return true
	}
	return false
}

// isOff reports whether an error says that the server of a configured source does not have it now, such as a station that is
// off the air.
func (s *Splitter) isOff(path string, err error) bool {
	return proxy.Refused(err).Reason == proxy.NotFound && proxy.OriginsOf(s.env.Upstream).Source(path)
}

// withFeed returns a handler that opens the feed of the request and passes it to serve.
func (s *Splitter) withFeed(serve func(http.ResponseWriter, *http.Request, *feed)) routeHandler {
	return func(w http.ResponseWriter, r *http.Request) bool {
		v := proxy.ViewerFrom(r.Context())
		f, err := s.openFeed(r.Context(), v)
		switch {
		case err == nil:
			serve(w, r, f)
		case unknownTo(err) && !s.isOff(v.Route.Stream, err):
			return false
		default:
			s.refuseHTTP(w, err)
		}
		return true
	}
}

// page serves the player page. A configured source has one even while it is down, because the player retries.
func (s *Splitter) page(w http.ResponseWriter, r *http.Request) bool {
	v := proxy.ViewerFrom(r.Context())
	_, err := s.openFeed(r.Context(), v)
	switch {
	case err == nil, s.isSource(v.Route.Stream):
		page.Player(w, r, v.Route.Stream)
	case errors.Is(err, errClientAllowance), errors.Is(err, errNodeAllowance):
		s.refuseHTTP(w, err)
	default:
		return false
	}
	return true
}

// index lists the feeds that run and the sources that are configured, as far as the viewer may see them. It asks
// no camera.
func (s *Splitter) index(w http.ResponseWriter, r *http.Request) bool {
	states := map[string]string{}
	for _, path := range proxy.OriginsOf(s.env.Upstream).Sources() {
		states[path] = ""
	}
	for _, f := range s.list() {
		if st := f.status(); f.query == "" && st.State != "opening" {
			states[f.path] = st.State
		}
	}
	may := func(string) bool { return true }
	if g, ok := s.env.Gate.(proxy.PathAuthorizer); ok {
		may = func(path string) bool { return g.May(proxy.ViewerFrom(r.Context()), path) }
	}
	var all []page.Stream
	for path, state := range states {
		if may(path) {
			all = append(all, page.Stream{Path: path, State: state})
		}
	}
	slices.SortFunc(all, func(a, b page.Stream) int { return cmp.Compare(a.Path, b.Path) })
	page.List(w, r, all)
	return true
}

// Hit implements proxy.Hitter for parts and segments of feeds, and for the rung to the right. Where that has nothing, a feed may.
func (s *Splitter) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	route := s.routeOf(p.Viewer, http.MethodGet, p.Path)
	if isOwnHLSName(route.Suffix) {
		return s.hlsHit(p, route)
	}
	next, ok := s.env.Next.(proxy.FastHandler)
	if !ok || p.Viewer.StreamOnly || !mayBeFile(route) {
		return nil
	}
	h := next.Hit(p)
	if h == nil || len(h.Header) <= len("HTTP/1.1 4") || h.Header[len("HTTP/1.1 ")] < '4' {
		return h
	}
	if route.Stream != "" || strings.HasSuffix(p.Path, "/") {
		h.Done(0)
		return nil
	}
	return h
}
