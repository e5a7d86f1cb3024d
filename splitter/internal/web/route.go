package web

import (
	"net/http"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/page"
)

// MountSuffix is the Suffix of the route that serves a configured source at its own path, like an Icecast mount point.
// SHOUTcast players append it to a URL, often followed by a file name that has no meaning.
const MountSuffix = "/;"

// PlaylistSuffix is the Suffix of NAME.m3u8. Every playlist at an HTTP origin has that form too, so the origin is
// always asked. Only a published stream or a source stops waiting for it.
const PlaylistSuffix = ".m3u8"

// A Route is one URL form that a protocol serves. Exactly one of Suffix, Prefix and Resolve is set.
type Route struct {
	Kind proxy.RouteKind

	// Suffix follows the stream's path: a file name such as "/live.mp4", or an extension such as ".ts".
	Suffix string
	// Prefix starts the names of files below the stream's path that only Weir generates, such as "/weir_".
	Prefix string
	// Resolve maps a URL path of a protocol-specific form, such as udpxy's, to a stream path. It returns "" if the path
	// does not have that form.
	Resolve func(path string) (stream string)

	// Excludes reports whether a file name that matches belongs to another route. It may be nil.
	Excludes func(name string) bool
	// IsFor reports whether the route exists for a stream's path. If it is nil, it exists for all.
	IsFor func(stream string) bool
	// Methods lists the HTTP methods of a route that has others than GET and HEAD. It must then respond to CORS
	// preflight requests itself.
	Methods []string
	// InSourcePath allows the extension to be part of a configured source's path, as in /one.mp3.
	InSourcePath bool
	// AtRoot also serves Suffix at the top level, where it names no stream.
	AtRoot bool
	// Elementary makes OpenFeed wait until an MPEG-TS feed has been demuxed.
	Elementary bool
	// AwaitsStart makes OpenFeed wait for the encoder; see live.Registry.AwaitFor.
	AwaitsStart bool

	// Accepts reports whether the route serves a request. If it is nil, the route serves all but those of peer edges.
	Accepts func(*http.Request) bool
	Serve   Handler
	// ServePast replaces Serve if the query names a time, and the stream is time-shifted. If it is nil, the router
	// refuses such a request.
	ServePast Handler
	// Hit serves files whose names start with Prefix, bypassing net/http. It returns nil to leave the request to Serve.
	// It also gets extended requests, so Serve must ignore conditions, ranges and cache directives.
	Hit func(*proxy.FastRequest, proxy.Route) *proxy.FastResponse
}

// A Handler serves an authorized request. If there is no such stream, it writes nothing and reports false. The
// viewer in the request's context carries the route; see KeyOf.
type Handler func(http.ResponseWriter, *http.Request) bool

// AcceptAll is a Route.Accepts that also accepts peer edges.
func AcceptAll(*http.Request) bool { return true }

// match returns the suffix of base that selects this route, or "" if the route does not match. base is the last element
// of a URL path, including its leading slash.
func (r *Route) match(base string, isTopLevel bool) (suffix string) {
	switch {
	case r.isExtension():
		if strings.HasSuffix(base, r.Suffix) && len(base) > len(r.Suffix)+1 {
			suffix = r.Suffix
		}
	case !isTopLevel && (base == r.Suffix || r.hasPrefixOf(base)):
		suffix = base
	}
	if suffix != "" && r.Excludes != nil && r.Excludes(base[1:]) {
		return ""
	}
	return suffix
}

func (r *Route) isFor(stream string) bool { return r.IsFor == nil || r.IsFor(stream) }

func (r *Route) isExtension() bool { return strings.HasPrefix(r.Suffix, ".") }

func (r *Route) hasPrefixOf(suffix string) bool {
	return r.Prefix != "" && strings.HasPrefix(suffix, r.Prefix)
}

// Handle adds routes. Those with Resolve are matched first, and otherwise the earlier one wins. It must be called
// before the first request.
func (s *Router) Handle(routes ...Route) {
	for _, r := range routes {
		s.routes = append(s.routes, &r)
		s.index.add(&r)
	}
}

// A routeIndex lists the routes that a path may match, in their order. Every HTTP request is resolved, and most are for
// an origin's files.
type routeIndex struct {
	resolving, prefixed []*Route
	byLastByte          [256][]*Route // those with a Prefix, and those whose Suffix ends in the byte
}

func (x *routeIndex) add(r *Route) {
	switch {
	case r.Resolve != nil:
		x.resolving = append(x.resolving, r)
	case r.Prefix != "":
		x.prefixed = append(x.prefixed, r)
		for b := range x.byLastByte {
			x.byLastByte[b] = append(x.byLastByte[b], r)
		}
	default:
		b := r.Suffix[len(r.Suffix)-1]
		x.byLastByte[b] = append(x.byLastByte[b], r)
	}
}

// Resolve implements proxy.Resolver. It is the only place where a URL is mapped to a stream.
func (s *Router) Resolve(method, path string) proxy.Route {
	slash := strings.LastIndexByte(path, '/')
	if slash < 0 {
		return proxy.Route{Kind: proxy.RouteFile}
	}
	if !isRead(method) {
		route, _ := s.resolveOwn(method, path, slash)
		return route
	}
	if s.isChannelList(path) {
		return proxy.Route{Kind: proxy.RouteChannelList}
	}
	for _, r := range s.index.resolving {
		if stream := r.Resolve(path); stream != "" {
			return proxy.Route{Kind: r.Kind, Stream: stream, Exists: true}
		}
	}
	isTopFolder := slash > 0 && slash == len(path)-1 && s.isTopFolder(path[:slash])
	if isTopFolder || path == "/" && s.cfg.Index {
		return proxy.Route{Kind: proxy.RouteFolderList}
	}
	if s.cfg.IsVOD(path) && !s.cfg.Feeds.HasPublisher(path[:slash]) {
		return proxy.Route{Kind: proxy.RouteVOD, Stream: path[:slash], Suffix: path[slash:], Exists: true}
	}
	if strings.HasPrefix(path[slash:], MountSuffix) {
		if r := s.resolveMount(path, path[:slash+len(MountSuffix)], path[:slash]); r.Exists {
			return r
		}
	}
	if route, ok := s.resolveOwn(method, path, slash); ok {
		return route
	}
	if k := playlist.Of(path); k.IsManifest() || k.IsStreamResource() { // spares cache hits the lock of the sources
		return proxy.Route{Kind: proxy.RouteFile}
	}
	return s.resolveMount(path)
}

func isRead(method string) bool { return method == http.MethodGet || method == http.MethodHead }

// resolveOwn tries the routes that have a Suffix or a Prefix. slash is the index of the last slash in path.
func (s *Router) resolveOwn(method, path string, slash int) (route proxy.Route, ok bool) {
	for _, r := range s.index.byLastByte[path[len(path)-1]] {
		suffix := r.match(path[slash:], slash == 0)
		if suffix != "" && (isRead(method) || slices.Contains(r.Methods, method)) && r.isFor(path[:slash]) {
			route = s.resolveSuffix(r, path, suffix)
			if route.Kind == proxy.RoutePublish || route.Kind == proxy.RouteSession {
				route.Alias = s.cfg.Feeds.Alias(route.Stream)
			}
			return route, true
		}
	}
	return proxy.Route{Kind: proxy.RouteFile}, false
}

// resolveMount returns the route to the first of paths that is a configured source.
func (s *Router) resolveMount(paths ...string) proxy.Route {
	for _, path := range paths {
		if s.cfg.Feeds.IsSource(path) {
			return proxy.Route{Kind: proxy.RouteContinuous, Stream: path, Suffix: MountSuffix, Exists: true}
		}
	}
	return proxy.Route{Kind: proxy.RouteFile}
}

// rootEntry returns the AtRoot route whose Suffix is path, or nil.
func (s *Router) rootEntry(path string) *Route {
	for _, r := range s.routes {
		if r.AtRoot && r.Suffix == path {
			return r
		}
	}
	return nil
}

func (s *Router) resolveSuffix(of *Route, path, suffix string) proxy.Route {
	r := proxy.Route{Kind: of.Kind, Stream: path[:len(path)-len(suffix)], Suffix: suffix}
	switch feeds := s.cfg.Feeds; {
	case r.Kind == proxy.RouteSegmented && (!of.isExtension() || proxy.IsCleanPath(r.Stream)):
		r.Exists = of.Prefix != ""
	case of.InSourcePath && feeds.IsSource(path):
		r.Stream, r.Exists = path, true
	case !proxy.IsCleanPath(r.Stream): // /cam/sub/...ts would name /cam/sub/..
		return proxy.Route{Kind: proxy.RouteFile}
	default:
		r.Exists = feeds.IsSource(r.Stream) || feeds.Active(live.StreamKey{Path: r.Stream}) != nil ||
			feeds.HasPublisher(r.Stream)
	}
	return r
}

// resolved returns the route that admission control has stored in v, or resolves the request if it has not.
func (s *Router) resolved(v *proxy.Viewer, method, path string) proxy.Route {
	if v.Route.Kind != 0 {
		return v.Route
	}
	return s.Resolve(method, path)
}

// entry returns the registered Route that Resolve matched to produce route, or nil.
func (s *Router) entry(route proxy.Route) *Route {
	if route.Kind == proxy.RouteFile {
		return nil
	}
	for _, r := range s.routes {
		if r.Kind == route.Kind && (r.Prefix == "" && r.Suffix == route.Suffix || r.hasPrefixOf(route.Suffix)) {
			return r
		}
	}
	return nil
}

// reserved returns the route whose Prefix matches the start of suffix, or nil.
func (s *Router) reserved(suffix string) *Route {
	for _, r := range s.index.prefixed {
		if r.hasPrefixOf(suffix) {
			return r
		}
	}
	return nil
}

// PlayerParameters are the query parameters that are meant for the player, and not for the origin.
var PlayerParameters = append(proxy.QueryFilter{"_hls_*", manifest.SwitchingParameter}, page.PlayerParams...)

// FeedKey returns the key of the feed that a viewer reads by route.
func (s *Router) FeedKey(v *proxy.Viewer, route proxy.Route) live.StreamKey {
	return s.cfg.Feeds.ViewerKey(v, route.Stream, PlayerParameters.Strip(v.Query))
}

// StreamViewer returns a copy of v that admission control counts as a viewer of the feed k.
func StreamViewer(v *proxy.Viewer, route proxy.Route, k live.StreamKey) *proxy.Viewer {
	c := *v
	c.Route = route
	c.Route.Query, c.Route.Exists = k.Query, true
	return &c
}

// KeyOf returns the key of the feed that v requests. v must come from StreamViewer, as the viewer in a Handler's
// request does.
func KeyOf(v *proxy.Viewer) live.StreamKey {
	return live.StreamKey{Path: v.Route.Stream, Query: v.Route.Query}
}
