package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/ladder"
	"weir/splitter/internal/page"
	"weir/splitter/internal/timeshift"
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

// lacksPlayerSlash reports whether at is the path of a player page without its trailing slash.
func (s *Router) lacksPlayerSlash(at string) bool {
	isAwaited := path.Ext(at) == "" && s.AcceptsPublishers(at)
	return !strings.HasSuffix(at, "/") && (isAwaited || s.IsKnown(at))
}

// AcceptsPublishers reports whether an encoder may publish path.
func (s *Router) AcceptsPublishers(path string) bool {
	return s.cfg.Publishing != nil && s.cfg.Publishing.IsOpen(path)
}

// servePlayer serves the player page. A configured source has one even while it is down, and so has a path that awaits
// its encoder, because the player retries, and a path that has a past. The page of a source waits only briefly for the
// feed, since a wall of dead cameras would use up a browser's six connections.
func (s *Router) servePlayer(w http.ResponseWriter, r *http.Request) bool {
	ctx, v := r.Context(), proxy.ViewerFrom(r.Context())
	at, isSource := v.Route.Stream, s.cfg.Feeds.IsSource(v.Route.Stream)
	isSelectedByQuery := v.Route.Query != "" && live.Height(v.Route.Query) == 0 // and thus not recorded
	hasTimeshift := s.cfg.Timeshift.Keeps(at) > 0 && !isSelectedByQuery
	asked, asksForPast, err := timeshift.ParseQuery(r.URL.Query())
	if hasTimeshift && err != nil {
		s.Refuse(w, err)
		return true
	}
	if isSource {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.FileTimeout)
		defer cancel()
	}
	f, err := s.OpenFeed(ctx, v)
	isAwaited := s.AcceptsPublishers(at) && !errors.Is(err, live.ErrVOD)
	isOutage := err != nil && !isUnknownStream(err) && !live.IsAllowanceExceeded(err)
	switch {
	case err == nil, isSource, isAwaited, hasTimeshift && (asksForPast || isOutage):
		if s.redirectPage(w, r) {
			return true
		}
		p := page.Player{
			Name:    cmp.Or(s.cfg.Feeds.Metadata(at).Name, at[1:]),
			Problem: problemOf(s.cfg.Feeds.States.Status(at)),
			WebRTC:  s.HasWebRTC, AcceptsPublishers: isAwaited, EmbedSites: s.cfg.EmbedSites,
			IsLadder: s.cfg.Feeds.IsLadder(at) || err == nil && ladder.Has(f), HasTimeshift: hasTimeshift,
		}
		if err != nil && isAwaited {
			p.Problem = "" // the player finds out whether it must wait
		}
		if hasTimeshift && asksForPast {
			p.Start = max(asked.Start.UnixMilli(), 1)
		}
		if hasTimeshift && isAwaited {
			_, err := s.cfg.Timeshift.Window(r.Context(), at)
			p.WasPublished = err == nil
		}
		if s.hasPoster(at) {
			p.Poster = posterName
		}
		if s.RTSPPort != 0 {
			p.RTSP = fmt.Sprintf(":%d%s", s.RTSPPort, (&url.URL{Path: at}).EscapedPath())
		}
		signLinks(&p, r, at)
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

// signLinks sets the base of the URLs that the page offers to copy, if links have the token in their path.
func signLinks(p *page.Player, r *http.Request, at string) {
	v := proxy.ViewerFrom(r.Context())
	if token := linkToken(v); token != "" {
		u := proxy.SignedURL(r, at+"/", token)
		u.RawQuery = v.Query
		p.Link, p.RTSPToken = u.String(), v.Taken.Parameters[0]+"="+url.QueryEscape(token)
	}
}

// posterName is the name of the poster below a stream's path. It has no usual extension, so it hides no origin's file.
const posterName = "poster.img"

func (s *Router) hasPoster(stream string) bool { return s.cfg.Posters.of(stream) != "" }

// servePoster serves the poster of a stream. It reads the file each time, so that the operator can replace it.
func (s *Router) servePoster(w http.ResponseWriter, r *http.Request) bool {
	w.Header().Set("Cache-Control", "private, no-cache")
	http.ServeFile(w, r, s.cfg.Posters.of(proxy.ViewerFrom(r.Context()).Route.Stream))
	return true
}
