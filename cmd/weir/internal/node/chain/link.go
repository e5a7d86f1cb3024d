package chain

import (
	"context"
	"errors"
	"net/http"

	"weir/proxy"
)

// A link is the Env.Next of a mode.
type link struct {
	chain      *Chain
	to         *member
	owner      *member // that of the chain, unless it comes before to
	mayReroute bool    // the mode may have changed the request
}

var _ proxy.FastHandler = (*link)(nil)

// ServeRTSP implements proxy.Handler.
func (l *link) ServeRTSP(ctx context.Context, c *proxy.RTSPConn) { l.to.ServeRTSP(ctx, c) }

var errRerouted = &proxy.Refusal{
	Reason: proxy.Forbidden, Err: errors.New("a mode has passed the request on to where its credentials do not reach"),
}

// A passage is what a request has become when a mode passes it on.
type passage struct {
	route      proxy.Route
	isRerouted bool // route is not the admitted one
}

// check returns the passage of a request, or a refusal if its credentials do not cover that.
func (l *link) check(v *proxy.Viewer, method, path string) (passage, error) {
	p := passage{route: v.Route}
	if !l.mayReroute || v.Route.Kind == 0 {
		return p, nil
	}
	if l.owner != nil { // other modes ignore the route
		route := l.chain.resolver.Resolve(method, path)
		if !isSameRoute(route, v.Route) {
			p.route, p.isRerouted = route, true
		}
	}
	isPublishersPage := v.Publish && (method == http.MethodGet || method == http.MethodHead)
	isStraySession := v.Route.Kind == proxy.RouteSession && (l.owner == nil || p.isRerouted)
	if isStraySession || (p.isRerouted && (v.StreamOnly || isPublishersPage)) {
		return p, errRerouted
	}
	if v.Grant != nil && v.Grant.IsLiveOnly() {
		asked := &proxy.Viewer{Path: p.route.Stream + p.route.Suffix, Query: v.Query, Route: p.route}
		return p, v.Grant.CheckLiveOnly(asked)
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
	case v.StreamOnly && l.owner != nil && guardOf(r) != nil:
		guardOf(r).pass(l.to, w, r)
	case isExclusive(v) && l.owner != nil:
		passExclusive(l.to, l.owner, w, r)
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

// Hit implements proxy.FastHandler. It leaves a request that the mode has rerouted to ServeHTTP.
func (l *link) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	passed, err := l.check(p.Viewer, http.MethodGet, p.Path)
	switch {
	case err != nil || passed.isRerouted:
		return nil
	case isExclusive(p.Viewer) && l.owner != nil:
		return offerExclusive(l.to, l.owner, p)
	}
	return offer(l.to, p)
}
