// Package chain composes the modes of -mode into one handler.
//
// The splitter owns the streams: its Resolver names the stream that a request reads, at any place in the chain, so
// credentials open the same streams in any order of the modes. Each mode gets a link to the rest of the chain as its
// Env.Next. A link decides which mode is the next to see a request; docs/design/http.md has the rules.
package chain

import (
	"context"
	"net/http"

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
	name  string
	kind  Kind
	next  *member // nil for the handler after the last mode
	fast  proxy.FastHandler
	paths proxy.PathDeclarer
}

// sees reports whether the mode gets an ordinary request for path.
func (m *member) sees(path string) bool { return m.paths == nil || m.paths.CanServePath(path) }

// nextToSee returns the first mode, starting at m, that gets an ordinary request for path.
func (m *member) nextToSee(path string) *member {
	for !m.sees(path) {
		m = m.next
	}
	return m
}

// mayFilter reports whether the mode must see the requests that it cannot serve itself.
func (m *member) mayFilter() bool { return m.kind == Custom && m.paths == nil }

// A Chain is the sequence of an edge's modes. It is built from the end, and is safe for concurrent use after that.
type Chain struct {
	first    *member
	owner    *member        // the splitter, or nil
	resolver proxy.Resolver // of owner
}

var (
	_ proxy.Handler     = (*Chain)(nil)
	_ proxy.FastHandler = (*Chain)(nil)
)

// New returns a chain without modes. last gets the requests that every mode passes on.
func New(last proxy.Handler) *Chain { return &Chain{first: &member{Handler: last, kind: Builtin}} }

// A BuildFunc creates a mode with the given Env.Next. fast is the fast path of next, or nil.
type BuildFunc func(next proxy.Handler, fast proxy.FastHandler) (proxy.Mode, error)

// Prepend builds a mode, and makes it the first one.
func (c *Chain) Prepend(name string, kind Kind, build BuildFunc) (proxy.Mode, error) {
	mode, err := build(c.nextFor(kind))
	if err != nil || mode == nil {
		return nil, err
	}
	m := &member{Handler: mode, name: name, kind: kind, next: c.first}
	m.fast, _ = mode.(proxy.FastHandler)
	m.paths, _ = mode.(proxy.PathDeclarer)
	c.first = m
	return mode, nil
}

// SetResolver makes the mode that Prepend has just built the owner of the streams, which r names.
func (c *Chain) SetResolver(r proxy.Resolver) { c.owner, c.resolver = c.first, r }

// nextFor returns the Env.Next of a new first mode. It spares a link where that would decide nothing: the frames of a
// hit must fit into the 8 KiB of stack that an idle connection keeps.
func (c *Chain) nextFor(kind Kind) (proxy.Handler, proxy.FastHandler) {
	if kind == Builtin && c.first.paths == nil {
		return c.first.Handler, c.first.fast
	}
	l := &link{chain: c, to: c.first, owner: c.owner, mayReroute: kind == Custom}
	return l, l
}

// Handler returns what admission control is to wrap. That is no FastHandler if the first mode sees every request, and
// offers no hits: the front would gain nothing by parsing requests itself.
func (c *Chain) Handler() proxy.Handler {
	if c.first.fast != nil || c.first.paths != nil {
		return c
	}
	return struct{ proxy.Handler }{c}
}

// Resolver returns the argument of SetResolver, or nil if no mode resolves streams.
func (c *Chain) Resolver() proxy.Resolver { return c.resolver }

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
	owner := c.exclusiveOwner(v)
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

// isExclusive reports whether a request has been admitted only because of its route.
func isExclusive(v *proxy.Viewer) bool { return v.StreamOnly || v.Route.Kind == proxy.RouteSession }

// exclusiveOwner returns the owner of the streams for an exclusive request, and otherwise nil.
func (c *Chain) exclusiveOwner(v *proxy.Viewer) *member {
	if !isExclusive(v) {
		return nil
	}
	return c.owner
}

// ServeHTTP implements proxy.Handler.
func (c *Chain) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if owner := c.exclusiveOwner(proxy.ViewerFrom(r.Context())); owner != nil {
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
	m := from.nextToSee(r.URL.Path)
	if v.Publish && m.kind == Builtin && m != c.owner { // it would take the request for a publisher's session
		file := *v
		file.Publish, file.Path = false, r.URL.Path
		r = r.WithContext(proxy.WithViewer(r.Context(), &file))
	}
	m.ServeHTTP(w, r)
}

// ServeRTSP implements proxy.Handler. RTSP connections skip no mode.
func (c *Chain) ServeRTSP(ctx context.Context, conn *proxy.RTSPConn) { c.first.ServeRTSP(ctx, conn) }

// Hit implements proxy.FastHandler.
func (c *Chain) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	if owner := c.exclusiveOwner(p.Viewer); owner != nil {
		return offerExclusive(c.first, owner, p)
	}
	return offer(c.first, p)
}

// offerExclusive is passExclusive for the fast path. It declines a request that needs a guard.
func offerExclusive(from, owner *member, p *proxy.FastRequest) *proxy.FastResponse {
	if owner.fast == nil || nextFilter(from, owner) != owner {
		return nil
	}
	return owner.fast.Hit(p)
}

// offer is pass for the fast path.
func offer(from *member, p *proxy.FastRequest) *proxy.FastResponse {
	m := from.nextToSee(p.Path)
	if m.fast == nil || p.Viewer.Publish {
		return nil
	}
	return m.fast.Hit(p)
}
