// Package credentials authenticates viewers and determines which paths they may play. It supports signed URLs (see
// [Sign]), JSON Web Tokens, Basic and Digest passwords, client certificates, and an external HTTP auth hook.
//
// [Authenticator.Check] extracts the credentials from a request, tries the configured sources in order of cost, and
// stores the resulting [Grant] in the viewer. Package admission enforces the limits in that grant.
//
// A token may have 4 KiB. Up to 4096 verified tokens are cached for five minutes, and up to 64 hook requests run at
// once.
package credentials

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/admission/internal/reload"
	"weir/proxy"
	"weir/proxy/monitor/alert"
)

// An Authenticator checks a viewer's credentials against the configured sources, cheapest first, until one accepts
// them. A nil Authenticator allows every viewer.
type Authenticator struct {
	tokenParams   []string // query parameters that may carry a token
	cookie        string
	realm         string
	anonymous     *Grant         // of viewers without credentials; nil if they may watch nothing
	anonymousFrom []netip.Prefix // empty for all addresses

	hasCertificates bool // the listener verifies client certificates

	keys  *reload.File[keyring] // nil if not configured, like the three below
	jwt   jwtAuthenticator
	users passwordAuthenticator
	hook  hookAuthenticator
	cache *grantCache // verified tokens and certificates
	class *unknownClassLogger

	hookFormat  hookFormat
	publishHook hookAuthenticator // nil if not configured

	// values for Viewer.Taken, without and with the Authorization header
	keepHeader, consumeHeader *proxy.ConsumedCredentials
}

// An authBackend has the lifecycle methods that every source of credentials implements.
type authBackend interface {
	run(ctx context.Context)
	ready() error // proxy.DegradedError if the source is impaired but usable
}

// A jwtAuthenticator verifies JWTs. Like the other sources, it returns *proxy.Refusal errors.
type jwtAuthenticator interface {
	authBackend
	verify(token string, now time.Time) (*Grant, error)
	inspect(token string) (claim Claim, id string, err error)
	alerts() []alert.Alert
}

// A passwordAuthenticator verifies Basic and Digest credentials.
type passwordAuthenticator interface {
	authBackend
	basic(ctx context.Context, l basicLogin) (*Grant, error)
	digest(v *proxy.Viewer, now time.Time) (*Grant, error)
	challenges(protocol string, now time.Time, addr netip.Addr) []string
	has(name string) bool
	issueToken(name, password, stream string) string
	token(ctx context.Context, text string, from netip.Addr) (*Grant, error)
}

// A hookAuthenticator delegates the decision to an external server.
type hookAuthenticator interface {
	authBackend
	query(ctx context.Context, q hookRequest) (*Grant, error)
	checkVeto(ctx context.Context, q hookRequest, g *Grant, names []string) error
	alerts() []alert.Alert
}

// New returns an Authenticator, or nil if no source is configured. It reads all files, reports all their errors, and
// starts nothing.
func New(o *Options, log *zap.Logger) (*Authenticator, error) {
	format, err := hookFormatOf(o)
	if err != nil || !o.hasSource() {
		return nil, err
	}
	c := &Authenticator{
		tokenParams: o.TokenParameters(), cookie: o.Cookie, realm: o.Realm, cache: newGrantCache(),
		class: &unknownClassLogger{classes: o.Classes, log: log}, hasCertificates: o.Certificates,
		hookFormat: format,
	}
	if len(o.Anonymous) > 0 {
		c.anonymous, c.anonymousFrom = &Grant{scope: o.Anonymous}, o.AnonymousFrom
	}
	c.keepHeader = &proxy.ConsumedCredentials{Parameters: c.tokenParams, Cookie: o.Cookie, InPath: o.HasPathTokens}
	c.consumeHeader = new(*c.keepHeader)
	c.consumeHeader.Authorization = true
	if err := errors.Join(c.readKeys(o, log), c.readSources(o, log)); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Authenticator) readKeys(o *Options, log *zap.Logger) (err error) {
	if o.Keys == "" {
		return nil
	}
	if c.keys, err = reload.Open("admission.keys", o.Keys, parseKeys, log); err == nil {
		c.keys.Changed = c.cache.clear
	}
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf(`%w; create it with: echo "k1 $(openssl rand -hex 32)" > %s`, err, o.Keys)
	}
	return err
}

func (c *Authenticator) readSources(o *Options, log *zap.Logger) error {
	var errs [4]error
	if o.JWT != "" {
		c.jwt, errs[0] = c.newTokenSource(o, log)
	}
	if o.Users != "" {
		c.users, errs[1] = newUserStore(o, c.cache.clear, log)
	}
	if o.Hook != "" {
		c.hook, errs[2] = newAuthHook(o, log)
	}
	if o.PublishHook != "" {
		c.publishHook, errs[3] = newPublishHook(o, log)
	}
	return errors.Join(errs[:]...)
}

func (c *Authenticator) newTokenSource(o *Options, log *zap.Logger) (jwtAuthenticator, error) {
	j, err := newJWTVerifier(o, log)
	if err != nil {
		return nil, err
	}
	j.changed = c.cache.clear
	return j, nil
}

// Run reloads changed files and refreshes remote keys. It returns when ctx is done and all sources have stopped.
func (c *Authenticator) Run(ctx context.Context) {
	if c == nil {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { c.keys.Watch(ctx) })
	for _, b := range c.backends() {
		wg.Go(func() { b.run(ctx) })
	}
	wg.Wait()
}

// Ready returns an error that describes the sources that are unavailable or degraded, or nil.
func (c *Authenticator) Ready() error {
	if c == nil {
		return nil
	}
	errs := []error{c.keys.Ready()}
	for _, b := range c.backends() {
		errs = append(errs, b.ready())
	}
	return proxy.JoinReadiness(errs...)
}

// Alerts returns those of the hooks and of JWTs.
func (c *Authenticator) Alerts() (all []alert.Alert) {
	if c == nil {
		return nil
	}
	if c.jwt != nil {
		all = c.jwt.alerts()
	}
	for _, h := range []hookAuthenticator{c.hook, c.publishHook} {
		if h != nil {
			all = append(all, h.alerts()...)
		}
	}
	return all
}

// backends returns the sources of credentials that are configured, apart from the keys.
func (c *Authenticator) backends() []authBackend {
	all := []authBackend{c.jwt, c.users, c.hook, c.publishHook}
	return slices.DeleteFunc(all, func(b authBackend) bool { return b == nil })
}

// HasUser reports whether a user is still in the users file. It is true if no such file is configured.
func (c *Authenticator) HasUser(user string) bool {
	return c == nil || c.users == nil || c.users.has(user)
}

// CanAccess reports whether the grant of v also covers the stream at path. It is always false with an auth hook, which
// approves one stream at a time.
func (c *Authenticator) CanAccess(v *proxy.Viewer, path string, now time.Time) bool {
	if c == nil {
		return true
	}
	at := *v
	at.Path, at.Route, at.Ladder = path, proxy.Route{Stream: path}, nil
	g, ok := v.Grant.(*Grant)
	if !ok || c.hook != nil {
		return false
	}
	a, err := g.access(&at, now)
	return err == nil && a.stream
}

// CacheSize returns the current and maximum number of cached tokens and certificates.
func (c *Authenticator) CacheSize() (n, limit int) {
	if c == nil {
		return 0, maxCachedGrants
	}
	return c.cache.len(), maxCachedGrants
}

// Check authenticates and authorizes v. It removes Weir's credentials from v even if it refuses the request. Errors are
// *proxy.Refusal.
func (c *Authenticator) Check(ctx context.Context, v *proxy.Viewer, now time.Time) error {
	if c == nil {
		v.Subject = v.Certificate
		if v.PathToken != "" {
			return refuse(proxy.Forbidden, "the path has a token, but no source of credentials is configured")
		}
		return nil
	}
	query := v.Query
	v.Taken = c.keepHeader
	if c.users != nil || c.hook != nil || c.publishHook != nil {
		v.Taken = c.consumeHeader
	}
	v.Query = v.Taken.Strip(query)
	if v.PathToken != "" && v.Query != query { // the path wins, and no link may repeat the other token
		path, _, _ := strings.Cut(v.Target, "?")
		query, v.Target = v.Query, strings.TrimSuffix(path+"?"+v.Query, "?")
	}
	err := c.authenticate(ctx, v, query, now)
	if v.Taken.Authorization {
		v.Authorization = "" // only now, because authenticate needs it
	}
	if err != nil {
		return c.withChallenges(err, v, now)
	}
	return nil
}

// authenticate parses and checks the credentials of v. query is the original query, including tokens.
func (c *Authenticator) authenticate(ctx context.Context, v *proxy.Viewer, query string, now time.Time) error {
	if v.Peer {
		return nil
	}
	s, err := parseCredentials(v, query, c.tokenParams, c.cookie)
	if s.tokenInHeader {
		v.Taken = c.consumeHeader
	}
	switch {
	case err != nil:
	case v.Protocol == "http" && !v.Publish && isWriteMethod(v.Method):
		err = c.authorizeWrite(ctx, v, &s, query, now)
	default:
		err = c.authorize(ctx, v, &s, query, now)
	}
	if err != nil {
		return classifyRefusal(err, s.isGuess(v.Authorization))
	}
	return nil
}

var (
	// ErrBad is wrapped by the refusal of a request with invalid credentials.
	ErrBad = errors.New("bad credentials")
	// ErrChallenged is wrapped by the refusal of a request without credentials. Players normally send none until they
	// are challenged, so this is not an offense.
	ErrChallenged = errors.New("authentication required")
)

// classifyRefusal adds ErrBad to an Unauthorized refusal if the request may be a guess, and ErrChallenged if it is
// none or its Digest nonce was stale.
func classifyRefusal(err error, isGuess bool) error {
	r := *proxy.Refused(err)
	if r.Reason != proxy.Unauthorized {
		return &r
	}
	mark := ErrBad
	if !isGuess || slices.ContainsFunc(r.Challenges, func(c string) bool { return strings.Contains(c, "stale=true") }) {
		mark = ErrChallenged
	}
	if r.Err != nil {
		mark = fmt.Errorf("%w: %w", mark, r.Err)
	}
	r.Err = mark
	return &r
}

// isWriteMethod reports whether an HTTP method may modify the origin.
func isWriteMethod(method string) bool {
	return method != http.MethodGet && method != http.MethodHead && method != http.MethodOptions
}
