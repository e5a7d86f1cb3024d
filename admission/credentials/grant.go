package credentials

import (
	"net/netip"
	"strings"
	"time"

	"weir/proxy"
)

// A Grant is what somebody's credentials are good for. It is shared, and changed
// by nobody.
type Grant struct {
	Subject      string               // "" for nobody in particular
	class        string               // of Options.Classes; "" for the lowest
	Listed       bool                 // the subject is one of Options.Users, for as long as they are in the file
	Max          int                  // viewers at once with this subject; 0 for no limit of the credentials' own
	scope        pathScope            // nil for every path
	permissions  *mediaMTXPermissions // nil for all
	clientPrefix netip.Prefix         // the zero Prefix for everywhere
	Until        time.Time            // the zero Time for ever; it is asked when something begins, not while it lasts
	Token        string               // that it was read from, for a cookie; "" if it was none. Never to be logged
	Path         string               // what the cookie is for: this path and all below it; "" for no cookie
}

// A scope is a set of paths in the form of proxy.CleanPath.
type pathScope interface {
	// Allows reports whether the scope covers the file at path.
	Allows(path string) bool
	// allowsStream reports whether the scope covers stream when it is requested at path.
	allowsStream(stream, path string) bool
}

// Under are the paths that are one of these or lie below it: "/a" has "/a" and
// "/a/b", not "/ab"; "/" has all.
type PathPrefixes []string

// Allows reports whether a path is one of them.
func (u PathPrefixes) Allows(path string) bool {
	for _, p := range u {
		if p == "/" || path == p || len(path) > len(p) && path[len(p)] == '/' && strings.HasPrefix(path, p) {
			return true
		}
	}
	return false
}

// allowsStream also accepts a prefix of the URL, so that a grant for /cam.ts opens /cam in that form alone.
func (u PathPrefixes) allowsStream(stream, path string) bool {
	return u.Allows(stream) || u.Allows(path)
}

// An access is what a grant allows of one request. An HTTP request such as /cam.ts names both a file and a stream.
type requestAccess struct {
	file, stream bool
	recorded     bool // the file only if it is a recording
}

// Admits is nil if g is good for what v asks for.
func (g *Grant) Authorize(v *proxy.Viewer, now time.Time) error {
	_, err := g.access(v, now)
	return err
}

// access returns what g allows of the request of v, or a refusal if that is nothing.
func (g *Grant) access(v *proxy.Viewer, now time.Time) (requestAccess, error) {
	switch {
	case !g.Until.IsZero() && !now.Before(g.Until):
		return requestAccess{}, refuse(proxy.Forbidden, "credentials have expired")
	case g.clientPrefix.IsValid() && !g.clientPrefix.Contains(v.Addr.Addr()):
		return requestAccess{}, refuse(proxy.Forbidden, "credentials are for another address")
	}
	stream := v.Route.Stream
	a := requestAccess{
		file:   g.scope == nil || g.scope.Allows(v.Path),
		stream: stream != "" && (g.scope == nil || g.scope.allowsStream(stream, v.Path)),
	}
	inScope := a.file || a.stream
	a.stream = a.stream && (g.permissions == nil || g.permissions.read.allowsStream(stream, v.Path))
	if v.Route.Kind == proxy.RouteVOD { // the cache serves VOD, so the file is the stream
		a.file = a.stream
	} else if a.file {
		a.file, a.recorded = g.permissions.allow(v)
	}
	if a.stream && a.recorded {
		a.file, a.recorded = false, false
	}
	switch {
	case a.file || a.stream:
		return a, nil
	case !inScope:
		return a, refuse(proxy.Forbidden, "credentials are for another path")
	}
	return a, refuse(proxy.Forbidden, "credentials have no permission to read this path, nor to play back a recording of it")
}
