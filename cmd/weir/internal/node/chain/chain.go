// Package chain composes the modes of -mode into one handler.
//
// Admission control asks the chain which stream a request reads, so credentials open the same streams in any order of
// the modes. Each mode gets a link to the rest of the chain as its Env.Next. A link decides which mode is the next to
// see a request; docs/design/http.md has the rules.
package chain

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"go.uber.org/zap"

	"weir/proxy"
)

// A Kind says what the chain may assume about a mode.
type Kind int

// The kinds of modes.
const (
	Custom  Kind = iota // it may be a filter, and may change a request before it passes it on
	Builtin             // it serves a request, or passes it on unchanged
)

// A member is a mode, with the optional interfaces that it implements. Each of those may be nil.
type member struct {
	proxy.Handler
	name     string
	kind     Kind
	next     *member // nil for the handler after the last mode
	fast     proxy.FastHandler
	resolver proxy.Resolver
	ladders  proxy.LadderResolver
	paths    proxy.PathDeclarer
}

// sees reports whether the mode gets an ordinary request for path.
func (m *member) sees(path string) bool { return m.paths == nil || m.paths.CanServePath(path) }

// mayFilter reports whether the mode must see the requests that it cannot serve itself.
func (m *member) mayFilter() bool { return m.kind == Custom && m.paths == nil }

// A Chain is the sequence of an edge's modes. It is built from the end, and is safe for concurrent use after that.
type Chain struct {
	first     *member
	resolvers []*member // in the order of the chain
}

var (
	_ proxy.Handler             = (*Chain)(nil)
	_ proxy.Resolver            = (*Chain)(nil)
	_ proxy.LadderResolver      = (*Chain)(nil)
	_ proxy.ExtendedFastHandler = (*Chain)(nil)
)

// New returns a chain without modes. last gets the requests that every mode passes on.
func New(last proxy.Handler) *Chain { return &Chain{first: &member{Handler: last, kind: Builtin}} }

// A BuildFunc creates a mode with the given Env.Next.
type BuildFunc func(next proxy.Handler) (proxy.Mode, error)

// Prepend builds a mode, and makes it the first one.
func (c *Chain) Prepend(name string, kind Kind, build BuildFunc) (proxy.Mode, error) {
	mode, err := build(c.nextFor(kind))
	if err != nil || mode == nil {
		return nil, err
	}
	m := &member{Handler: mode, name: name, kind: kind, next: c.first}
	m.fast, _ = mode.(proxy.FastHandler)
	m.resolver, _ = mode.(proxy.Resolver)
	m.ladders, _ = mode.(proxy.LadderResolver)
	m.paths, _ = mode.(proxy.PathDeclarer)
	c.first = m
	if m.resolver != nil {
		c.resolvers = slices.Concat([]*member{m}, c.resolvers)
	}
	return mode, nil
}

// nextFor returns the Env.Next of a new first mode. It spares a link where that would decide nothing: the frames of a
// hit must fit into the 8 KiB of stack that an idle connection keeps.
func (c *Chain) nextFor(kind Kind) proxy.Handler {
	if kind == Builtin && c.first.paths == nil && c.first.resolver == nil {
		return c.first.Handler
	}
	return &link{chain: c, to: c.first, resolvers: c.resolvers, mayReroute: kind == Custom}
}

// Handler returns what admission control is to wrap. That is no FastHandler if the first mode sees every request, and
// offers no hits: the front would gain nothing by parsing requests itself.
func (c *Chain) Handler() proxy.Handler {
	if c.first.fast != nil || c.first.paths != nil {
		return c
	}
	return struct {
		proxy.Handler
		proxy.Resolver
		proxy.LadderResolver
	}{c, c, c}
}

// Resolver returns c, or nil if no mode resolves streams.
func (c *Chain) Resolver() proxy.Resolver {
	if len(c.resolvers) == 0 {
		return nil
	}
	return c
}

// LogSlowModes names each mode that keeps later ones from the fast path.
func (c *Chain) LogSlowModes(log *zap.Logger) {
	for m := c.first; m != nil; m = m.next {
		if m.mayFilter() && m.fast == nil && hasFastPath(m.next) {
			log.Warn("the modes after this one lose the fast path, because it sees every request; "+
				"give it a CanServePath or a Hit method", zap.String("mode", m.name))
		}
	}
}

func hasFastPath(m *member) bool { return m != nil && (m.fast != nil || hasFastPath(m.next)) }

// Sees reports whether the named mode gets the HTTP request of v for path, unless an earlier mode serves it.
func (c *Chain) Sees(name string, v *proxy.Viewer, path string) bool {
	owner := c.exclusiveOwner(v, path)
	for m := c.first; m != nil; m = m.next {
		if m.name == name && owner != nil {
			return m == owner || (m.mayFilter() && v.Route.Kind != proxy.RouteSession)
		}
		if m.name == name {
			return m.sees(path)
		}
	}
	return false
}

// Resolve implements proxy.Resolver.
func (c *Chain) Resolve(method, path string) proxy.Route {
	route, _ := resolve(c.resolvers, method, path)
	return route
}

// resolve returns the route of a request, and its owner: the mode that serves it. The first mode that names a stream
// decides, but the splitter's guess yields to a later mode.
func resolve(resolvers []*member, method, path string) (route proxy.Route, owner *member) {
	for _, m := range resolvers {
		if !m.sees(path) {
			continue
		}
		own := m.resolver.Resolve(method, path)
		isGuess := owner != nil && owner.kind == Builtin && !route.Exists
		switch {
		case own.Kind <= proxy.RouteFile && owner == nil:
			route.Kind = max(route.Kind, own.Kind)
		case own.Kind > proxy.RouteFile && (owner == nil || isGuess):
			route, owner = own, m
		}
	}
	return route, owner
}

// ownerOf returns the mode that has resolved the request of v, or nil.
func (c *Chain) ownerOf(v *proxy.Viewer, path string) *member {
	switch {
	case v.Route.Kind <= proxy.RouteFile:
		return nil
	case len(c.resolvers) == 1:
		return c.resolvers[0]
	}
	_, owner := resolve(c.resolvers, v.Method, path)
	return owner
}

// isExclusive reports whether a request has been admitted only because of its route.
func isExclusive(v *proxy.Viewer) bool { return v.StreamOnly || v.Route.Kind == proxy.RouteSession }

// exclusiveOwner returns the owner of an exclusive request, and otherwise nil. If the owner has disowned the route
// since, the result is a mode that honors Viewer.StreamOnly all the same.
func (c *Chain) exclusiveOwner(v *proxy.Viewer, path string) *member {
	if !isExclusive(v) || len(c.resolvers) == 0 {
		return nil
	}
	return cmp.Or(c.ownerOf(v, path), c.resolvers[0])
}

// ResolveLadder implements proxy.LadderResolver.
func (c *Chain) ResolveLadder(path string) *proxy.LadderGroup { return resolveLadder(c.first, path) }

func resolveLadder(from *member, path string) *proxy.LadderGroup {
	for m := from; m != nil; m = m.next {
		if m.ladders == nil {
			continue
		}
		if group := m.ladders.ResolveLadder(path); group != nil {
			return group
		}
	}
	return nil
}

// ServeHTTP implements proxy.Handler.
func (c *Chain) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if owner := c.exclusiveOwner(proxy.ViewerFrom(r.Context()), r.URL.Path); owner != nil {
		passExclusive(c.first, owner, w, r)
		return
	}
	c.pass(c.first, w, r)
}

// passExclusive takes an exclusive request from a mode to its owner.
func passExclusive(from, owner *member, w http.ResponseWriter, r *http.Request) {
	if proxy.ViewerFrom(r.Context()).Route.Kind == proxy.RouteSession || nextFilter(from, owner) == owner {
		owner.ServeHTTP(w, r)
		return
	}
	serveGuarded(from, owner, w, r)
}

// pass gives an ordinary request to the first mode, starting at from, that sees it.
func (c *Chain) pass(from *member, w http.ResponseWriter, r *http.Request) {
	v := proxy.ViewerFrom(r.Context())
	m := c.nextToSee(from, v, r.URL.Path)
	if v.Publish && m.kind == Builtin && m.resolver == nil { // it would take the request for a publisher's session
		file := *v
		file.Publish, file.Path = false, r.URL.Path
		r = r.WithContext(proxy.WithViewer(r.Context(), &file))
	}
	m.ServeHTTP(w, r)
}

// nextToSee returns the first mode, starting at m, that gets an ordinary request. The splitter does not get one whose
// route is that of a later mode.
func (c *Chain) nextToSee(m *member, v *proxy.Viewer, path string) *member {
	for ; ; m = m.next {
		isSplitter := m.kind == Builtin && m.resolver != nil
		if isSplitter && isBefore(m, c.ownerOf(v, path)) {
			continue
		}
		if m.sees(path) {
			return m
		}
	}
}

// isBefore reports whether b is a later mode than a. b may be nil.
func isBefore(a, b *member) bool {
	return b != nil && a != b && a.next != nil && (a.next == b || isBefore(a.next, b))
}

// ServeRTSP implements proxy.Handler. RTSP connections skip no mode.
func (c *Chain) ServeRTSP(ctx context.Context, conn *proxy.RTSPConn) { c.first.ServeRTSP(ctx, conn) }

// ExtendedHandler implements proxy.ExtendedFastHandler.
func (c *Chain) ExtendedHandler() proxy.FastHandler { return c }

// Hit implements proxy.FastHandler.
func (c *Chain) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	if owner := c.exclusiveOwner(p.Viewer, p.Path); owner != nil {
		return offerExclusive(c.first, owner, p)
	}
	return c.offer(c.first, p)
}

// offerExclusive is passExclusive for the fast path. It declines a request that needs a guard.
func offerExclusive(from, owner *member, p *proxy.FastRequest) *proxy.FastResponse {
	if owner.fast == nil || nextFilter(from, owner) != owner {
		return nil
	}
	return p.OfferTo(owner.fast)
}

// offer is pass for the fast path.
func (c *Chain) offer(from *member, p *proxy.FastRequest) *proxy.FastResponse {
	m := c.nextToSee(from, p.Viewer, p.Path)
	if m.fast == nil || p.Viewer.Publish {
		return nil
	}
	return p.OfferTo(m.fast)
}
