package chain

import (
	"context"
	"errors"
	"net/http"

	"weir/admission/credentials"
	"weir/proxy"
)

// A link is the Env.Next of a mode. It has the optional interfaces of a Chain, for modes that forward them.
type link struct {
	chain      *Chain
	to         *member
	resolvers  []*member // those from to on
	mayReroute bool      // the mode may have changed the request
}

var (
	_ proxy.Resolver            = (*link)(nil)
	_ proxy.LadderResolver      = (*link)(nil)
	_ proxy.ExtendedFastHandler = (*link)(nil)
)

// Resolve implements proxy.Resolver.
func (l *link) Resolve(method, path string) proxy.Route {
	route, _ := resolve(l.resolvers, method, path)
	return route
}

// ResolveLadder implements proxy.LadderResolver.
func (l *link) ResolveLadder(path string) *proxy.LadderGroup { return resolveLadder(l.to, path) }

// ServeRTSP implements proxy.Handler.
func (l *link) ServeRTSP(ctx context.Context, c *proxy.RTSPConn) { l.to.ServeRTSP(ctx, c) }

var errRerouted = &proxy.Refusal{
	Reason: proxy.Forbidden, Err: errors.New("a mode has changed the path, and the credentials cover only its stream"),
}

// ServeHTTP implements proxy.Handler.
func (l *link) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v := proxy.ViewerFrom(r.Context())
	route, isRerouted := l.reroute(v, r.Method, r.URL.Path)
	if isRerouted && v.StreamOnly {
		errRerouted.WriteHTTP(w)
		return
	}
	if err := l.checkLiveOnly(v, route, r.URL.Path); err != nil {
		proxy.Refused(err).WriteHTTP(w)
		return
	}
	if isRerouted {
		r = r.WithContext(proxy.WithViewer(r.Context(), reroutedViewer(v, route, r.URL.Path)))
	}
	if v.StreamOnly {
		if g := guardOf(r); g != nil && (g.owner == l.to || isBefore(l.to, g.owner)) {
			g.pass(l.to, w, r)
			return
		}
	}
	l.chain.pass(l.to, w, r)
}

// reroute returns the route of a request that the mode passes on, and whether that differs from the admitted one. It
// matters only to a later mode that resolves streams.
func (l *link) reroute(v *proxy.Viewer, method, path string) (route proxy.Route, isRerouted bool) {
	if !l.mayReroute || len(l.resolvers) == 0 || v.Route.Kind == 0 {
		return v.Route, false
	}
	route = l.chain.Resolve(method, path)
	return route, route.Kind != v.Route.Kind || route.Stream != v.Route.Stream || route.Suffix != v.Route.Suffix
}

// reroutedViewer returns a copy of v without what admission control has concluded from its old route.
func reroutedViewer(v *proxy.Viewer, route proxy.Route, path string) *proxy.Viewer {
	c := *v
	c.Route = route
	if route.Stream != v.Route.Stream {
		c.StreamCheck, c.Ladder = nil, nil
	}
	if v.Publish { // a new endpoint for publishers checks the credentials itself
		c.Publish, c.Path = false, path
	}
	return &c
}

// checkLiveOnly returns a refusal if the mode has turned the request of a live-only link into one for a recording.
func (l *link) checkLiveOnly(v *proxy.Viewer, route proxy.Route, path string) error {
	grant, _ := v.Grant.(*credentials.Grant)
	if !l.mayReroute || grant == nil || !grant.IsLiveOnly() {
		return nil
	}
	return grant.CheckLiveOnly(&proxy.Viewer{Path: path, Query: v.Query, Route: route})
}

// ExtendedHandler implements proxy.ExtendedFastHandler.
func (l *link) ExtendedHandler() proxy.FastHandler { return l }

// Hit implements proxy.FastHandler. It leaves a request that the mode has rerouted to ServeHTTP.
func (l *link) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	route, isRerouted := l.reroute(p.Viewer, http.MethodGet, p.Path)
	if isRerouted || l.checkLiveOnly(p.Viewer, route, p.Path) != nil {
		return nil
	}
	return l.chain.offer(l.to, p)
}
