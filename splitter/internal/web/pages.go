package web

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/page"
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
// Its page waits only briefly for the feed, since a wall of dead cameras would use up a browser's six connections.
func (s *Router) servePlayer(w http.ResponseWriter, r *http.Request) bool {
	ctx, v := r.Context(), proxy.ViewerFrom(r.Context())
	at, isSource := v.Route.Stream, s.cfg.Feeds.IsSource(v.Route.Stream)
	if isSource {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.FileTimeout)
		defer cancel()
	}
	switch _, err := s.OpenFeed(ctx, v); {
	case err == nil, isSource:
		p := page.Player{
			Name:    cmp.Or(s.cfg.Feeds.Metadata(at).Name, at[1:]),
			Problem: sentence(s.cfg.Feeds.States.Status(at).Reason.Description()),
			WebRTC:  s.HasWebRTC,
		}
		if s.cfg.Index {
			p.Back = page.RootOf(at)
		}
		page.Serve(w, r, p)
	case live.IsAllowanceExceeded(err):
		s.Refuse(w, err)
	default:
		return false
	}
	return true
}
