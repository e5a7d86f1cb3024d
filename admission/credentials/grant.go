package credentials

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/config/pathrule"
)

// A Grant is the identity and the permissions that valid credentials give a viewer. Grants are shared and must not be
// modified.
type Grant struct {
	Subject       string               // user name; empty if anonymous
	class         string               // one of Options.Classes; empty for the lowest
	Listed        bool                 // Subject comes from the users file, and loses access when it is removed from it
	Max           int                  // limit on concurrent viewers with this Subject; 0 means none
	scope         pathScope            // nil covers every path
	permissions   *mediaMTXPermissions // nil allows everything
	publish       pathScope            // the streams that may be published; nil for none
	isLiveOnly    bool                 // it excludes time-shift
	isFailOpen    bool                 // given only because the auth hook is down
	clientPrefix  netip.Prefix         // the zero Prefix matches any address
	Until         time.Time            // expiry, checked only when a session or request starts; zero means never
	approvedUntil time.Time            // when a hook's approval has to be renewed
	relayed       *proxy.Approval      // of a forward auth service; nil if it has nothing to relay
	Token         string               // the token that was presented, if any; must not be logged
	TokenID       string               // names a signed-URL token or a JWT in revocations; empty for other credentials
	Path          string               // path of the token cookie; empty for no cookie
	userToken     string               // stands in for the password; set only for the channel list
	issueToken    func(string) string  // returns a stream token; set only if a user may need one
	password      string               // from a user token; must not be logged
	stream        string               // the scope of a stream token; empty for other credentials
}

var _ proxy.Grant = (*Grant)(nil)

// URLToken returns a token that gives other URLs the same grant, or "" if there is none.
func (g *Grant) URLToken() string { return cmp.Or(g.Token, g.userToken) }

// ViewerLimit returns Max, for packages that do not import this one.
func (g *Grant) ViewerLimit() int { return g.Max }

// IsLiveOnly reports whether the grant excludes time-shift.
func (g *Grant) IsLiveOnly() bool { return g.isLiveOnly }

// IsPerRequest reports whether the grant is a forward auth service's verdict on one request.
func (g *Grant) IsPerRequest() bool {
	_, is := g.scope.(requestScope)
	return is
}

// CheckLiveOnly returns a refusal if the grant excludes time-shift, and the path, route or query of v asks for it.
func (g *Grant) CheckLiveOnly(v *proxy.Viewer) error {
	if !g.isLiveOnly || pastStart(v) == "" {
		return nil
	}
	r := refuse(proxy.Forbidden, "credentials allow only the live stream, not its past")
	r.Detail = r.Err.Error()
	return r
}

func (g *Grant) canPublish(path string) bool {
	return g.publish != nil && g.publish.allowsStream(path, path)
}

// A pathScope is the set of canonical paths (see proxy.CleanPath) that a grant covers.
type pathScope interface {
	// Allows reports whether the scope covers the file at path.
	Allows(path string) bool
	// allowsStream reports whether the scope covers stream when it is requested at path.
	allowsStream(stream, path string) bool
}

// coversFile reports whether s covers the file that v requests. In a flat folder, a scope for the stream that is named
// like the folder does not.
func coversFile(s pathScope, v *proxy.Viewer) bool {
	if v.FlatStream != "" {
		return s.allowsStream(v.FlatStream, v.Path)
	}
	return s.Allows(v.Path)
}

// PathPrefixes is a set of paths that includes everything below them. "/a" matches "/a" and "/a/b" but not "/ab", and
// "/" matches every path.
type PathPrefixes []string

// Allows reports whether path equals one of the prefixes or lies below it.
func (pp PathPrefixes) Allows(path string) bool {
	return slices.ContainsFunc(pp, func(prefix string) bool { return pathrule.IsUnder(path, prefix) })
}

// allowsStream reports whether the prefixes cover either the stream or the URL path at which it is requested. A grant
// for /cam.ts thus allows the stream /cam, but only at the URL /cam.ts.
func (pp PathPrefixes) allowsStream(stream, path string) bool {
	return pp.Allows(stream) || pp.Allows(path)
}

// A fileOrStreamAccess says whether a grant allows a request as a file, as a stream, or as both. The two can differ,
// because a URL such as /cam.ts can name either that file or the stream /cam.
type fileOrStreamAccess struct {
	file, stream bool
	recorded     bool // the file only if it is a recording
}

// Authorize returns a refusal unless g covers the request of v, as a file or as a stream.
func (g *Grant) Authorize(v *proxy.Viewer, now time.Time) error {
	_, err := g.access(v, now)
	return err
}

// access returns whether g allows the request of v as a file, as a stream, or as both. It returns a refusal if g allows
// neither.
func (g *Grant) access(v *proxy.Viewer, now time.Time) (fileOrStreamAccess, error) {
	a, err := g.accessWithLadder(v, now)
	if err != nil || g.stream == "" || g.hasInScope(v.Path) {
		return a, err
	}
	isStream := g.hasInScope(v.Route.Stream) || v.Ladder != nil && slices.ContainsFunc(v.Ladder.Ladders, g.hasInScope)
	isFile := isStream
	if v.Protocol == "http" {
		isFile = g.opensFile(v.Path)
	}
	a.file, a.stream = a.file && isFile, a.stream && isStream
	if !a.file && !a.stream {
		return a, refuseScope("credentials are for another stream")
	}
	return a, nil
}

// accessWithLadder is access without regard to a stream token. A grant for a ladder covers its members, unless it is
// from a hook, which is asked each time.
func (g *Grant) accessWithLadder(v *proxy.Viewer, now time.Time) (fileOrStreamAccess, error) {
	a, err := g.accessPath(v, now)
	if a.stream || v.Ladder == nil || !g.coversLadder(v, now) {
		return a, err
	}
	if v.Protocol != "http" || v.Publish { // the path is the stream
		return fileOrStreamAccess{file: true, stream: true}, nil
	}
	if v.Route.Stream == "" || v.Route.Kind == proxy.RouteVOD {
		return a, err
	}
	return fileOrStreamAccess{file: a.file && !a.recorded, stream: true}, nil
}

func (g *Grant) coversLadder(v *proxy.Viewer, now time.Time) bool {
	_, isFromHook := g.scope.(hookPathScope)
	if isFromHook || g.isLiveOnly && pastStart(v) != "" {
		return false
	}
	return slices.ContainsFunc(v.Ladder.Ladders, func(path string) bool {
		at := *v
		at.Path, at.Route = path, proxy.Route{Stream: path}
		a, _ := g.accessPath(&at, now)
		return a.stream
	})
}

// isValidAt reports whether the address of v is in clientPrefix. If proxy headers disagree about it, either may be
// forged.
func (g *Grant) isValidAt(v *proxy.Viewer) bool {
	return g.clientPrefix.Contains(v.Addr.Addr()) && (v.Otherwise == nil || g.clientPrefix.Contains(*v.Otherwise))
}

// accessPath is access without regard to ladders.
func (g *Grant) accessPath(v *proxy.Viewer, now time.Time) (fileOrStreamAccess, error) {
	switch {
	case !g.Until.IsZero() && !now.Before(g.Until):
		return fileOrStreamAccess{}, refuse(proxy.Forbidden, "credentials have expired")
	case g.clientPrefix.IsValid() && !g.isValidAt(v):
		return fileOrStreamAccess{}, refuse(proxy.Forbidden, "credentials are for another address")
	case v.Publish && !g.canPublish(v.Path):
		r := refuse(proxy.Forbidden, "credentials have no publish permission for this path")
		r.Detail = r.Err.Error()
		return fileOrStreamAccess{}, r
	case v.Publish:
		return fileOrStreamAccess{file: true, stream: true}, nil
	}
	if err := g.CheckLiveOnly(v); err != nil {
		return fileOrStreamAccess{}, err
	}
	stream := v.Route.Stream
	a := fileOrStreamAccess{
		file:   g.scope == nil || coversFile(g.scope, v),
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
	case a.file || a.stream, v.Route.Kind == proxy.RouteFolderList, v.Route.Kind == proxy.RouteChannelList:
		return a, nil
	case !inScope:
		return a, refuseScope("credentials are for another path")
	}
	return a, refuse(proxy.Forbidden, "credentials have neither read nor playback permission for this path")
}

// refuseScope is refuse for valid credentials that do not cover the request.
func refuseScope(msg string) *proxy.Refusal {
	r := refuse(proxy.Forbidden, msg)
	r.IsOutOfScope = true
	return r
}
