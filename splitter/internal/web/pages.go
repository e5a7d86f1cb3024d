package web

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/stream"
	"weir/splitter/internal/live"
	"weir/splitter/page"
)

// acceptsPage reports whether a request is from a client that takes HTML: browsers say so, and tools accept anything.
func acceptsPage(r *http.Request) bool {
	accept := r.Header.Get("Accept")
	return !proxy.ViewerFrom(r.Context()).Peer &&
		(accept == "" || accept == "*/*" || strings.Contains(accept, "text/html"))
}

// redirectToPlayer adds the trailing slash of a page. The Location is relative, so that it is right below any reverse
// proxy's prefix; http.Redirect would make it absolute. Package front adds the token.
func redirectToPlayer(w http.ResponseWriter, r *http.Request) bool {
	to := url.URL{Path: r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:] + "/", RawQuery: r.URL.RawQuery}
	w.Header().Set("Location", to.String())
	w.WriteHeader(http.StatusFound)
	return true
}

// servePlayer serves the player page. A configured source has one even while it is down, because the player retries.
func (s *Router) servePlayer(w http.ResponseWriter, r *http.Request) bool {
	v := proxy.ViewerFrom(r.Context())
	switch _, err := s.OpenFeed(r.Context(), v); {
	case err == nil, s.cfg.Feeds.IsSource(v.Route.Stream):
		page.Player(w, r, v.Route.Stream)
	case live.IsAllowanceExceeded(err):
		s.Refuse(w, err)
	default:
		return false
	}
	return true
}

// MayList reports whether a list of streams may show v the stream at path.
func (s *Router) MayList(v *proxy.Viewer, path string) bool {
	gate, restricts := s.cfg.Gate.(proxy.PathAuthorizer)
	return !restricts || gate.May(v, path)
}

// HasIndex reports whether viewers may be shown streams whose paths they do not know.
func (s *Router) HasIndex() bool { return s.cfg.Index }

// serveIndex lists the configured sources and running feeds that the viewer may watch. It starts no pull.
func (s *Router) serveIndex(w http.ResponseWriter, r *http.Request) bool {
	states := s.cfg.Feeds.States.Active()
	for _, path := range s.cfg.Feeds.Sources() {
		if _, isActive := states[path]; !isActive {
			states[path] = stream.Status{} // an idle stream gets no label
		}
	}
	for _, f := range s.cfg.Feeds.Running() {
		if f.Query == "" {
			states[f.Path] = f.Status
		}
	}
	var streams []page.StreamListEntry
	for _, path := range slices.Sorted(maps.Keys(states)) {
		if s.MayList(proxy.ViewerFrom(r.Context()), path) {
			streams = append(streams, page.StreamListEntry{
				Path: path, State: states[path].Label(), Name: s.cfg.Feeds.Metadata(path).Name,
			})
		}
	}
	streams = append(streams, s.folderLinks(r)...)
	if s.cfg.Feeds.HasOrigins() {
		page.List(w, r, streams)
	} else {
		page.CompleteList(w, r, streams)
	}
	return true
}
