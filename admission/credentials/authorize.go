package credentials

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"weir/admission/addresses"
	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/monitor/outcome"
)

// authorize tries each source of credentials in turn. It stores in v the first grant that covers the request. query is
// the request's original query string, including tokens.
func (c *Authenticator) authorize(
	ctx context.Context, v *proxy.Viewer, s *requestCredentials, query string, now time.Time,
) error {
	t := authResult{v: v, now: now}
	isUserToken := c.users != nil && strings.HasPrefix(s.token, userTokenPrefix)
	user, password, hasLogin := s.login()
	// No other credentials excuse a wrong token in the path, which could get a request past a front proxy's rules.
	hasCertificate := v.Certificate != "" && v.PathToken == ""
	switch {
	case isUserToken && v.Publish: // it is part of the URLs in a channel list
		return refuse(proxy.Forbidden, "the token of a channel list does not allow publishing")
	case v.PathToken != "" && v.Publish:
		return refuse(proxy.Forbidden, "a token in the path does not allow publishing; pass it in the query")
	case isUserToken && t.accept(c.users.token(ctx, s.token, v.Addr.Addr())):
	case s.token != "" && !isUserToken && t.accept(c.token(s.token, now)):
	case hasCertificate && !v.Publish && t.accept(c.certificate(v.Certificate, now)):
	case s.digest && c.users != nil && t.accept(c.users.digest(v, now)):
	case hasLogin && c.users != nil && t.accept(c.users.basic(ctx, basicLogin{user, password, v.Addr.Addr()})):
	case c.canBeAnonymous(v) && t.acceptAnonymous(c.anonymous, c.users == nil && c.hook == nil):
		if !t.access.file && v.Route.Suffix == ".m3u8" {
			if err := c.authorizePlaylist(ctx, &t, s, query); err != nil {
				return err
			}
		}
	case c.hookFor(v) != nil && t.accept(c.queryHook(ctx, v, s, query)):
	case t.refusal == nil && v.Publish && c.hook != nil:
		return refuse(proxy.Unauthorized, "no credentials, and this hook format needs -admission.publish-hook")
	case t.refusal == nil:
		return refuse(proxy.Unauthorized, "no credentials")
	default:
		return t.refusal
	}
	v.CanRedirect = v.CanRedirect && !t.grant.IsPerRequest() // cookies and headers do not follow to another edge
	keepsToken := t.grant.stream != "" || (t.grant.Token != "" && s.tokenInURL)
	mayGetURL := v.Route.Kind == proxy.RouteChannelList || v.CanRedirect
	if mayGetURL && t.grant.Listed && !keepsToken {
		t.grant = c.withUserToken(*t.grant, v, password)
	}
	c.apply(t.grant, v, now)
	v.CanWrite = s.isPresent() && !isUserToken && v.PathToken == "" && t.grant.canPublish(v.Path)
	v.Protected = v.Approval != nil || c.isProtected(v, s, t.grant, now)
	v.Expires = t.grant.Until
	v.Recorded, v.StreamOnly = t.access.recorded, !t.access.file
	switch {
	case v.Route.Stream == "" || t.access.stream:
	case c.hook != nil && c.hookFormat != formatForward: // that format knows no streams
		v.StreamCheck = &hookStreamChecker{c, *s, query}
	default:
		v.StreamCheck = denyAllStreamChecker{}
	}
	return nil
}

// authorizePlaylist continues authorize for NAME.m3u8 if the stream NAME is open to anonymous viewers. An origin's
// playlist at that URL is not, so the auth hook is still asked, and the viewer may have to be challenged.
func (c *Authenticator) authorizePlaylist(
	ctx context.Context, t *authResult, s *requestCredentials, query string,
) error {
	file := *t
	if c.hook != nil && file.accept(c.queryHook(ctx, t.v, s, query)) {
		t.grant, t.access.file = file.grant, file.access.file
		return nil
	}
	err := cmp.Or[error](file.refusal, refuse(proxy.Unauthorized, "no credentials"))
	if s.isPresent() && proxy.Refused(err).Reason == proxy.Unauthorized {
		return err // guessing counts toward a ban
	}
	t.v.StreamCheck = openStreamChecker{c.withChallenges(classifyRefusal(err, false), t.v, t.now)}
	return nil
}

// An openStreamChecker is the proxy.StreamChecker of a viewer that needs credentials only for the file at its URL.
type openStreamChecker struct{ fileRefusal error }

// CheckStream implements proxy.StreamChecker.
func (openStreamChecker) CheckStream(context.Context, *proxy.Viewer) error { return nil }

// FileRefusal implements proxy.StreamChecker.
func (o openStreamChecker) FileRefusal() error { return o.fileRefusal }

// authorizeWrite is authorize for an HTTP request that may modify an origin, which takes the permission to publish at
// its path. Viewers may still POST, because players do that for WHEP, DRM licenses and analytics.
func (c *Authenticator) authorizeWrite(
	ctx context.Context, v *proxy.Viewer, s *requestCredentials, query string, now time.Time,
) error {
	isPost := v.Method == http.MethodPost
	forwardsHeaders := c.hookFormat == formatForward && c.publishHook != nil // any of which may be a credential
	if (s.isPresent() || forwardsHeaders) && v.Route.Stream == "" {
		v.Publish = true
		err := c.authorize(ctx, v, s, query, now)
		v.Publish = false
		if err == nil || !isPost && proxy.Refused(err).Reason != proxy.Forbidden {
			return err
		}
	}
	if isPost {
		return c.authorize(ctx, v, s, query, now)
	}
	return refuse(proxy.ReadOnly, "viewer credentials are read-only")
}

// isProtected reports whether v, which has the grant g, may have needed more than its URL. See proxy.Viewer.Protected.
func (c *Authenticator) isProtected(v *proxy.Viewer, s *requestCredentials, g *Grant, now time.Time) bool {
	if c.anonymous != nil && len(c.anonymousFrom) == 0 {
		if open, _ := c.anonymous.access(v, now); open.file {
			return false
		}
	}
	isByAddress := g.clientPrefix.IsValid() || g == c.anonymous && len(c.anonymousFrom) > 0
	return s.isInHeader() || v.Certificate != "" || isByAddress || g.isFailOpen || g.IsPerRequest()
}

// canBeAnonymous reports whether viewers at v's address may have the anonymous grant. If proxy headers disagree about
// the address, both must qualify.
func (c *Authenticator) canBeAnonymous(v *proxy.Viewer) bool {
	if len(c.anonymousFrom) == 0 {
		return c.anonymous != nil
	}
	isListed := func(a netip.Addr) bool {
		a = a.Unmap().WithZone("")
		return slices.ContainsFunc(c.anonymousFrom, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	return isListed(v.Addr.Addr()) && (v.Otherwise == nil || isListed(*v.Otherwise))
}

// apply stores the grant g in v, along with the user name (subject) and priority class that it assigns.
func (c *Authenticator) apply(g *Grant, v *proxy.Viewer, now time.Time) {
	c.class.check(g.class, now)
	v.Subject, v.Class, v.Grant = g.Subject, g.class, g
	if v.Subject == "" && g.Max > 0 {
		v.Subject = anonymousSubject(g, v)
	}
}

// hookFor returns the hook that decides about v, or nil. Only MediaMTX's format obliges a service to tell viewers from
// encoders; any other service for viewers would approve publishing too.
func (c *Authenticator) hookFor(v *proxy.Viewer) hookAuthenticator {
	if v.Publish && (c.publishHook != nil || c.hookFormat != formatMediaMTX) {
		return c.publishHook
	}
	if v.PathToken != "" && c.hookFormat == formatForward { // the service would approve without seeing the token
		return nil
	}
	return c.hook
}

// queryHook asks the auth hook whether v may play the requested URL. If proxy headers disagree about the address, to
// which the service may have bound a link, it has to approve both.
func (c *Authenticator) queryHook(
	ctx context.Context, v *proxy.Viewer, s *requestCredentials, query string,
) (*Grant, error) {
	g, err := c.queryHookOnce(ctx, v, s, query)
	if err != nil || v.Otherwise == nil {
		return g, err
	}
	other := *v
	other.Addr = netip.AddrPortFrom(*v.Otherwise, 0)
	if _, err := c.queryHookOnce(ctx, &other, s, query); err != nil {
		return nil, err
	}
	v.Approval = cmp.Or(other.Approval, v.Approval) // a service that rotates its cookie accepts only the last
	return g, nil
}

// queryHookOnce is queryHook for v.Addr. A URL such as /cam.ts can name either a stream or a file, so it asks about the
// likelier one first, and about the other after a denial. That way the segments of an origin's playlist share one
// cached result.
func (c *Authenticator) queryHookOnce(
	ctx context.Context, v *proxy.Viewer, s *requestCredentials, query string,
) (*Grant, error) {
	if c.hookFormat == formatForward {
		return c.queryForward(ctx, v, s, query)
	}
	if path, is := playbackPath(v); is && path == "" {
		return nil, refuse(proxy.Forbidden, "invalid recording path")
	}
	q, r := c.newHookRequest(v, s, query), &v.Route
	if v.Publish {
		return c.hookFor(v).query(ctx, q)
	}
	if r.Stream == "" || r.Stream[1:] == q.Path {
		return c.queryWithVeto(ctx, v, q)
	}
	other := r.Stream[1:]
	isStreamLikelier := r.Exists || (strings.HasPrefix(r.Suffix, "/") && v.FlatStream == "")
	if isStreamLikelier {
		q.Path, other = other, q.Path
	}
	g, err := c.queryWithVeto(ctx, v, q)
	if err == nil || isUnavailable(err) {
		return g, err
	}
	q.Path = other
	return c.queryWithVeto(ctx, v, q)
}

// A hookStreamChecker asks the auth hook for access to a stream. It is needed when a request was authorized as a file,
// such as /cam.ts, but is then served from the stream /cam.
type hookStreamChecker struct {
	sources *Authenticator
	creds   requestCredentials
	query   string
}

// CheckStream implements proxy.StreamChecker.
func (h *hookStreamChecker) CheckStream(ctx context.Context, v *proxy.Viewer) error {
	q := h.sources.newHookRequest(v, &h.creds, h.query)
	q.Path = v.Route.Stream[1:]
	g, err := h.sources.queryWithVeto(ctx, v, q)
	if err != nil {
		return h.sources.withChallenges(err, v, time.Now())
	}
	h.sources.apply(g, v, time.Now())
	return nil
}

// FileRefusal implements proxy.StreamChecker.
func (*hookStreamChecker) FileRefusal() error { return nil }

// A denyAllStreamChecker is the proxy.StreamChecker of credentials that cover a file, but not the stream of the same
// name.
type denyAllStreamChecker struct{}

// CheckStream implements proxy.StreamChecker.
func (denyAllStreamChecker) CheckStream(context.Context, *proxy.Viewer) error {
	return refuse(proxy.Forbidden, "credentials are for another stream")
}

// FileRefusal implements proxy.StreamChecker.
func (denyAllStreamChecker) FileRefusal() error { return nil }

// anonymousSubject makes up a user name for a grant that has a viewer limit but names no user. The name is derived from
// the token, or from the client's address if there is no token.
func anonymousSubject(g *Grant, v *proxy.Viewer) string {
	if g.Token != "" {
		sum := sha256.Sum256([]byte(g.Token))
		return "token-" + hex.EncodeToString(sum[:6])
	}
	return "address-" + addresses.Client(v.Addr.Addr()).String()
}

// An authResult accumulates the results of the credential sources for one request.
type authResult struct {
	v       *proxy.Viewer
	now     time.Time
	grant   *Grant
	access  fileOrStreamAccess
	refusal error // the most informative refusal so far
}

// accept records the result of one source, and reports whether its grant covers the request.
func (r *authResult) accept(g *Grant, err error) bool {
	if err == nil {
		r.access, err = g.access(r.v, r.now)
	}
	if err == nil {
		r.grant = g
		return true
	}
	if r.refusal == nil || refusalWeight(err) > refusalWeight(r.refusal) {
		r.refusal = err
	}
	return false
}

// acceptAnonymous reports whether the grant of viewers without credentials covers the request. Wrong credentials are
// still refused, so that guessing counts toward a ban. With mayList, the index and the channel list show the open
// streams to a client without credentials. That must be false if there are passwords, which clients send only after a
// challenge.
func (r *authResult) acceptAnonymous(g *Grant, mayList bool) bool {
	if r.refusal != nil && proxy.Refused(r.refusal).Reason != proxy.Forbidden {
		return false
	}
	a, err := g.access(r.v, r.now)
	isList := r.v.Route.Kind == proxy.RouteChannelList || r.v.Route.Kind == proxy.RouteFolderList && r.v.Path == "/"
	isOpenList := isList && mayList && r.refusal == nil
	return (a.file || a.stream || isOpenList) && r.accept(g, err)
}

// refusalWeight ranks refusals by how informative they are: valid credentials without permission first, then an
// unavailable source or a service's own challenge, then invalid credentials.
func refusalWeight(err error) int {
	switch r := proxy.Refused(err); {
	case r.Reason == proxy.Forbidden:
		return 2
	case r.Reason == proxy.Unauthorized && !isRelayed(r):
		return 0
	}
	return 1
}

// token returns the grant of a signed-URL token or JWT, from the cache if possible.
func (c *Authenticator) token(text string, now time.Time) (*Grant, error) {
	id := credentialHash(kindToken, text)
	g, epoch := c.cache.get(id, now)
	if g != nil {
		return g, nil
	}
	g, err := c.verify(text, now)
	if err == nil {
		c.cache.add(id, g, now, epoch)
	}
	return g, err
}

func (c *Authenticator) verify(token string, now time.Time) (*Grant, error) {
	switch dots := strings.Count(token, "."); {
	case dots == 1 && c.keys != nil:
		return c.keys.Get().verify(token, now)
	case dots == 2 && c.jwt != nil:
		return c.jwt.verify(token, now)
	}
	return nil, refuse(proxy.Unauthorized, "unsupported token type; see -admission.keys and -admission.jwt")
}

// certificate returns the grant for the common name of a client certificate that TLS has verified.
func (c *Authenticator) certificate(name string, now time.Time) (*Grant, error) {
	if len(name) > maxToken {
		return nil, refuse(proxy.Unauthorized, "common name in the client certificate is too long")
	}
	id := credentialHash(kindCertificate, name)
	g, epoch := c.cache.get(id, now)
	if g == nil {
		g = &Grant{Subject: name}
		c.cache.add(id, g, now, epoch)
	}
	return g, nil
}

// streamOfFile returns the folder of a playlist or segment, which is the path of its stream. Other paths, and files in
// the root folder, are returned unchanged.
func streamOfFile(p string) string {
	if dir, _ := path.Split(p); isStreamFile(p) && dir != "/" {
		return strings.TrimSuffix(dir, "/")
	}
	return p
}

// isStreamFile reports whether p is a playlist, segment or similar file, which a viewer may fetch with access to the
// stream in its folder. Media files that could be standalone VOD assets are excluded, except for MP4 files named like a
// packager's output (init*, *_init*, *_seg*, *_part*).
func isStreamFile(p string) bool {
	if !playlist.IsMediaFile(p) {
		k := playlist.Of(p)
		return k.IsManifest() || k.IsStreamResource()
	}
	name := path.Base(p)
	return strings.HasSuffix(name, ".mp4") && (strings.HasPrefix(name, "init") ||
		strings.Contains(name, "_init") || strings.Contains(name, "_seg") || strings.Contains(name, "_part"))
}

// withChallenges adds WWW-Authenticate challenges to an Unauthorized refusal that has none. A service's own 401 gets
// only those of the users file.
func (c *Authenticator) withChallenges(err error, v *proxy.Viewer, now time.Time) error {
	r := *proxy.Refused(err)
	switch {
	case r.Status == http.StatusUnauthorized && c.users != nil:
		r.Challenges = slices.Concat(r.Challenges, c.challenges(v, now))
	case r.Reason == proxy.Unauthorized && len(r.Challenges) == 0 && !isRelayed(&r):
		r.Challenges = c.challenges(v, now)
	}
	return &r
}

// challenges returns the WWW-Authenticate values for v. RTSP clients get Basic even if only tokens are configured,
// because a password is the only way in which they can respond with a token.
func (c *Authenticator) challenges(v *proxy.Viewer, now time.Time) []string {
	switch {
	case c.users != nil:
		return c.users.challenges(v.Protocol, now, v.Addr.Addr())
	case c.hook != nil, c.publishHook != nil, v.Protocol == "rtsp":
		return []string{`Basic realm="` + c.realm + `"`}
	}
	return []string{`Bearer realm="` + c.realm + `"`} // RFC 6750 §3 requires at least one parameter
}

// refuse returns a refusal whose cause is msg. Logs and weir tail show it, so it must be a fixed text.
func refuse(reason proxy.Reason, msg string) *proxy.Refusal {
	return &proxy.Refusal{Reason: reason, Err: outcome.AdmissionError(msg)}
}
