package splitter

import (
	"net/http"
	pathpkg "path"
	"strings"

	"weir/proxy"
	"weir/proxy/udp"
	"weir/splitter/hls"
)

var _ proxy.Resolver = (*Splitter)(nil)

// Resolve implements proxy.Resolver. It is the only place where a URL is mapped to a stream.
func (s *Splitter) Resolve(method, path string) proxy.Route {
	if method != http.MethodGet && method != http.MethodHead {
		return proxy.Route{Kind: proxy.RouteFile}
	}
	if stream := s.pushOfSDP(path); stream != "" {
		return proxy.Route{Kind: proxy.RouteSDP, Stream: stream, Exists: true}
	}
	if group, _, ok := udp.ParseUDPXYPath(path); ok && s.isSource(group) {
		return proxy.Route{Kind: proxy.RouteContinuous, Stream: group, Exists: true}
	}
	if s.isFilm(path) {
		i := strings.LastIndexByte(path, '/')
		return proxy.Route{Kind: proxy.RouteVOD, Stream: path[:i], Suffix: path[i:], Exists: true}
	}
	suffix, kind := routeSuffix(path)
	r := proxy.Route{Kind: kind, Stream: path[:len(path)-len(suffix)], Suffix: suffix}
	switch {
	case kind == proxy.RouteFile:
		return proxy.Route{Kind: proxy.RouteFile}
	case kind == proxy.RouteSegmented:
		r.Exists = isOwnHLSName(suffix)
	case isRadio(suffix) && s.isSource(path): // the station itself is called /one.mp3
		r.Stream, r.Exists = path, true
	case !proxy.IsCleanPath(r.Stream): // /cam/sub/...ts would name /cam/sub/..
		return proxy.Route{Kind: proxy.RouteFile}
	default:
		r.Exists = s.isSource(r.Stream) || s.activeFeed(name{path: r.Stream}) != nil
	}
	return r
}

// routeSuffix returns the end of path that names an output of a live stream, and the kind of that output.
func routeSuffix(path string) (string, proxy.RouteKind) {
	i := strings.LastIndexByte(path, '/')
	if i < 0 {
		return "", proxy.RouteFile
	}
	base := path[i:]
	switch ext := pathpkg.Ext(base); {
	case (ext == transportEnding || isRadio(ext)) && len(base) > len(ext)+1 && !hls.IsPackedAudio(base[1:]):
		return ext, proxy.RouteContinuous
	case i == 0:
	case base == "/":
		return base, proxy.RoutePage
	case base == mp4Name:
		return base, proxy.RouteContinuous
	case base == indexName, base == plainName, base == manifestName, isOwnHLSName(base):
		return base, proxy.RouteSegmented
	case base == jpegName, base == stillName, base == titleName:
		return base, proxy.RoutePreview
	}
	return "", proxy.RouteFile
}

// isOwnHLSName reports whether suffix names a playlist or segment that only Weir generates.
func isOwnHLSName(suffix string) bool { return strings.HasPrefix(suffix, "/"+hls.Prefix) }

// pushOfSDP returns the path of the push whose SDP file is at path, or "".
func (s *Splitter) pushOfSDP(path string) string {
	if path, ok := strings.CutPrefix(path, "/sdp"); ok {
		for _, p := range s.pushes {
			if rest, ok := strings.CutPrefix(path, p.Path); ok && (rest == "" || rest == ".sdp") {
				return p.Path
			}
		}
	}
	return ""
}

// isSource reports whether path is a configured source or a multicast group that clients may request.
func (s *Splitter) isSource(path string) bool { return proxy.OriginsOf(s.env.Upstream).Source(path) }

// routeOf returns the route that admission control has stored in v. It resolves the request if that has not been done.
func (s *Splitter) routeOf(v *proxy.Viewer, method, path string) proxy.Route {
	if v.Route.Kind != 0 {
		return v.Route
	}
	return s.Resolve(method, path)
}

// feedName returns the name of the feed that an HTTP viewer reads by route.
func (s *Splitter) feedName(v *proxy.Viewer, route proxy.Route) name {
	return s.nameOf(&proxy.Viewer{Path: route.Stream, Query: own.Strip(v.Query)}, v.Taken)
}

// streamViewer returns a copy of v that admission control counts as a viewer of the feed n.
func streamViewer(v *proxy.Viewer, route proxy.Route, n name) *proxy.Viewer {
	c := *v
	c.Route = route
	c.Route.Query, c.Route.Exists = n.query, true
	return &c
}

// routedName returns the name of the feed of a viewer made by streamViewer.
func routedName(v *proxy.Viewer) name { return name{v.Route.Stream, v.Route.Query} }
