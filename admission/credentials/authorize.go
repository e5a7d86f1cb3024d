package credentials

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"path"
	"strings"
	"time"

	"weir/admission/addresses"
	"weir/proxy"
	"weir/proxy/playlist"
)

// verdict asks the sources one after the other, and sets in v what the first that
// says yes has granted. The query is as the viewer sent it.
func (c *Authenticator) authorize(ctx context.Context, v *proxy.Viewer, s *requestCredentials, query string, now time.Time) error {
	t := authResult{v: v, now: now}
	switch {
	case s.token != "" && t.accept(c.token(s.token, now)):
	case v.Certificate != "" && t.accept(c.certificate(v.Certificate, now)):
	case s.digest && c.users != nil && t.accept(c.users.digest(v, now)):
	case s.basic && c.users != nil && t.accept(c.users.basic(ctx, basicLogin{s.user, s.password, v.Addr.Addr()})):
	case c.hook != nil && t.accept(c.queryHook(ctx, v, s, query)):
	case t.refusal == nil:
		return refuse(proxy.Unauthorized, "no credentials")
	default:
		return t.refusal
	}
	c.apply(t.grant, v, now)
	v.Recorded, v.StreamOnly = t.access.recorded, !t.access.file
	switch {
	case v.Route.Stream == "" || t.access.stream:
	case c.hook != nil:
		v.StreamCheck = &hookStreamCheck{c, *s, query}
	default:
		v.StreamCheck = streamDenier{}
	}
	return nil
}

// apply records in v the identity that g gives it.
func (c *Authenticator) apply(g *Grant, v *proxy.Viewer, now time.Time) {
	c.class.check(g.class, now)
	v.Subject, v.Class, v.Grant = g.Subject, g.class, g
	if v.Subject == "" && g.Max > 0 {
		v.Subject = anonymousSubject(g, v)
	}
}

// askHook queries the hook. If the URL can name either a stream or a file, it starts with the likelier one, and tries
// the other after a denial. That way the segments of an origin's playlist share one cached result.
func (c *Authenticator) queryHook(ctx context.Context, v *proxy.Viewer, s *requestCredentials, query string) (*Grant, error) {
	if path, is := playbackPath(v); is && path == "" {
		return nil, refuse(proxy.Forbidden, "the name of the recording is not acceptable")
	}
	q, r := newHookRequest(v, s, query), &v.Route
	if r.Stream == "" || r.Stream[1:] == q.Path {
		return c.hook.query(ctx, q)
	}
	other := r.Stream[1:]
	if r.Exists || strings.HasPrefix(r.Suffix, "/") {
		q.Path, other = other, q.Path
	}
	g, err := c.hook.query(ctx, q)
	if err == nil || proxy.Refused(err).Reason == proxy.AuthUnavailable {
		return g, err
	}
	q.Path = other
	return c.hook.query(ctx, q)
}

// A hookStreamCheck queries the hook about the stream of a request that was accepted as a request for a file.
type hookStreamCheck struct {
	sources *Authenticator
	creds   requestCredentials
	query   string
}

// CheckStream implements proxy.StreamChecker.
func (h *hookStreamCheck) CheckStream(ctx context.Context, v *proxy.Viewer) error {
	q := newHookRequest(v, &h.creds, h.query)
	q.Path = v.Route.Stream[1:]
	g, err := h.sources.hook.query(ctx, q)
	if err != nil {
		return h.sources.withChallenges(err, v, time.Now())
	}
	h.sources.apply(g, v, time.Now())
	return nil
}

// denyStream is the proxy.StreamChecker of credentials that cover a file, but not the stream of the same name.
type streamDenier struct{}

// CheckStream implements proxy.StreamChecker.
func (streamDenier) CheckStream(context.Context, *proxy.Viewer) error {
	return refuse(proxy.Forbidden, "credentials are for another stream")
}

// nameless is the subject of a grant that has none, but a limit for it: what was
// shown, or if that was no token, where it came from.
func anonymousSubject(g *Grant, v *proxy.Viewer) string {
	if g.Token != "" {
		sum := sha256.Sum256([]byte(g.Token))
		return "token-" + hex.EncodeToString(sum[:6])
	}
	return "address-" + addresses.Client(v.Addr.Addr()).String()
}

// A trial is what the sources have said so far.
type authResult struct {
	v       *proxy.Viewer
	now     time.Time
	grant   *Grant
	access  requestAccess
	refusal error // the one that says most; nil before the first
}

// good reports whether a source has said yes, to what v asks for.
func (t *authResult) accept(g *Grant, err error) bool {
	if err == nil {
		t.access, err = g.access(t.v, t.now)
	}
	if err == nil {
		t.grant = g
		return true
	}
	if t.refusal == nil || refusalWeight(err) > refusalWeight(t.refusal) {
		t.refusal = err
	}
	return false
}

// refusalWeight orders refusals: credentials that are real but not for this, then a
// source that cannot say now, then credentials that nobody knows.
func refusalWeight(err error) int {
	switch proxy.Refused(err).Reason {
	case proxy.Forbidden:
		return 2
	case proxy.Unauthorized:
		return 0
	}
	return 1
}

// token verifies one, unless that was done before.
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
	return nil, refuse(proxy.Unauthorized, "token of a kind that is not configured")
}

// certificate is the grant of a name that TLS has verified.
func (c *Authenticator) certificate(name string, now time.Time) (*Grant, error) {
	if len(name) > maxToken {
		return nil, refuse(proxy.Unauthorized, "name in the certificate too long")
	}
	id := credentialHash(kindCertificate, name)
	g, epoch := c.cache.get(id, now)
	if g == nil {
		g = &Grant{Subject: name}
		c.cache.add(id, g, now, epoch)
	}
	return g, nil
}

// watched is the path of the stream that a playlist or segment belongs to: the
// folder, unless that is the root.
func streamOfFile(p string) string {
	if dir, _ := path.Split(p); isStreamFile(p) && dir != "/" {
		return strings.TrimSuffix(dir, "/")
	}
	return p
}

// isPiece reports whether a file is part of the stream of its folder, which is to say that who may see
// the stream may have the file. A file that may be a film as well is one only if it is an MP4 that is
// named as packagers do.
func isStreamFile(p string) bool {
	if !playlist.IsMediaFile(p) {
		k := playlist.Of(p)
		return k.IsManifest() || k.IsStreamResource()
	}
	name := path.Base(p)
	return strings.HasSuffix(name, ".mp4") && (strings.HasPrefix(name, "init") ||
		strings.Contains(name, "_init") || strings.Contains(name, "_seg") || strings.Contains(name, "_part"))
}

// refusal adds to a refusal how the viewer may show credentials, unless the
// source has done so.
func (c *Authenticator) withChallenges(err error, v *proxy.Viewer, now time.Time) error {
	r := *proxy.Refused(err)
	if r.Reason == proxy.Unauthorized && len(r.Challenges) == 0 {
		r.Challenges = c.challenges(v, now)
	}
	return &r
}

// challenges ask for Basic over RTSP where there are only tokens: as a password is
// the one way in which its players show them when they are asked.
func (c *Authenticator) challenges(v *proxy.Viewer, now time.Time) []string {
	switch {
	case c.users != nil:
		return c.users.challenges(v.Protocol, now, v.Addr.Addr())
	case c.hook != nil, v.Protocol == "rtsp":
		return []string{`Basic realm="` + c.realm + `"`}
	}
	return []string{`Bearer realm="` + c.realm + `"`} // RFC 6750 §3: at least one parameter
}

// refuse is a refusal with what the log is to say, which must not have anything
// secret in it.
func refuse(reason proxy.Reason, msg string) *proxy.Refusal {
	return &proxy.Refusal{Reason: reason, Err: errors.New(msg)}
}
