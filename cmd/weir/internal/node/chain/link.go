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
	Reason: proxy.Forbidden, Err: errors.New("a mode has passed the request on to where its credentials do not reach"),
}

// A passage is what a request has become when a mode passes it on.
type passage struct {
	route      proxy.Route
	isRerouted bool    // route is not the admitted one
	owner      *member // the later mode that names the admitted route; may be nil
}

// check returns the passage of a request, or a refusal if its credentials do not cover that.
func (l *link) check(v *proxy.Viewer, method, path string) (passage, error) {
	p := passage{route: v.Route}
	if !l.mayReroute || v.Route.Kind == 0 {
		return p, nil
	}
	if len(l.resolvers) > 0 { // other modes ignore the route
		route, owner := resolve(l.resolvers, method, path)
		if isSameRoute(route, v.Route) {
			p.owner = owner
		} else if !isSameRoute(l.chain.Resolve(method, path), v.Route) { // an earlier mode may have named it
			p.route, p.isRerouted = route, true
		}
	}
	isPublishersPage := v.Publish && (method == http.MethodGet || method == http.MethodHead)
	isStraySession := v.Route.Kind == proxy.RouteSession && p.owner == nil
	if isStraySession || (p.isRerouted && (v.StreamOnly || isPublishersPage)) {
		return p, errRerouted
	}
	if grant, _ := v.Grant.(*credentials.Grant); grant != nil && grant.IsLiveOnly() {
		return p, grant.CheckLiveOnly(&proxy.Viewer{Path: p.route.Stream + p.route.Suffix, Query: v.Query, Route: p.route})
	}
	return p, nil
}

func isSameRoute(a, b proxy.Route) bool {
	return a.Kind == b.Kind && a.Stream == b.Stream && a.Suffix == b.Suffix
}

// ServeHTTP implements proxy.Handler.
func (l *link) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v := proxy.ViewerFrom(r.Context())
	p, err := l.check(v, r.Method, r.URL.Path)
	switch {
	case err != nil:
		proxy.Refused(err).WriteHTTP(w)
	case p.isRerouted:
		l.chain.pass(l.to, w, r.WithContext(proxy.WithViewer(r.Context(), reroutedViewer(v, p.route, r.URL.Path))))
	case v.StreamOnly && guardOf(r).isAhead(l.to):
		guardOf(r).pass(l.to, w, r)
	case isExclusive(v) && p.owner != nil:
		passExclusive(l.to, p.owner, w, r)
	default:
		l.chain.pass(l.to, w, r)
	}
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

// ExtendedHandler implements proxy.ExtendedFastHandler.
func (l *link) ExtendedHandler() proxy.FastHandler { return l }

// Hit implements proxy.FastHandler. It leaves a request that the mode has rerouted to ServeHTTP.
func (l *link) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	passed, err := l.check(p.Viewer, http.MethodGet, p.Path)
	switch {
	case err != nil || passed.isRerouted:
		return nil
	case isExclusive(p.Viewer) && passed.owner != nil:
		return offerExclusive(l.to, passed.owner, p)
	}
	return l.chain.offer(l.to, p)
}
