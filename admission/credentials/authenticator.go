// Package credentials finds out who a viewer is and what they may watch, from what they show: a token of a signed URL
// (Sign), a JSON Web Token, a name and a password, a certificate, or anything that a hook says yes to.
//
//	Viewer ──► Sources.Check ──► look ──► verdict: keys, jwt, users, hook ──► Grant
//
// How many viewers may come in, from where, and what is done with a Grant afterwards is the gate's business: see package
// admission, whose flags the Options are.
//
// Limits: a token of 4 KiB, 4096 remembered credentials for five minutes each, 64 questions to the hook at once.
package credentials

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/admission/reload"
	"weir/proxy"
)

// Sources asks the sources that are configured, the cheap ones first, whether
// what a viewer shows is good. One that says yes is enough. A nil *Sources has
// no sources, and lets everybody in.
type Authenticator struct {
	tokenParams []string // of parameters that carry a token
	cookie      string
	realm       string

	keys  *reload.File[keyring] // nil for none, as all sources
	jwt   tokenSource
	users passwordSource
	hook  hookSource
	cache *grantCache // tokens and certificates
	class *unknownClassLogger

	keepHeader, consumeHeader *proxy.ConsumedCredentials // of each viewer: the Authorization header is left, or taken
}

// A source knows credentials.
type credentialSource interface {
	run(ctx context.Context)
	ready() error // Degraded for one that can answer, but not as it should
}

// A tokenSource knows tokens of two dots. Its errors here and below are *proxy.Refusal.
type tokenSource interface {
	credentialSource
	verify(token string, now time.Time) (*Grant, error)
}

// A passwordSource knows names and passwords.
type passwordSource interface {
	credentialSource
	basic(ctx context.Context, l basicLogin) (*Grant, error)
	digest(v *proxy.Viewer, now time.Time) (*Grant, error)
	challenges(protocol string, now time.Time, addr netip.Addr) []string
	has(name string) bool
}

// A hookSource knows somebody who knows.
type hookSource interface {
	credentialSource
	query(ctx context.Context, q hookRequest) (*Grant, error)
}

// New reads all files and reports all that is wrong with them. It
// starts nothing, and returns nil if no source is configured.
func New(o *Options, log *zap.Logger) (*Authenticator, error) {
	if !o.hasSource() {
		return nil, nil
	}
	c := &Authenticator{tokenParams: o.TokenParameters(), cookie: o.Cookie, realm: o.Realm, cache: newGrantCache(), class: &unknownClassLogger{classes: o.Classes, log: log}}
	c.keepHeader = &proxy.ConsumedCredentials{Parameters: c.tokenParams, Cookie: o.Cookie}
	c.consumeHeader = &proxy.ConsumedCredentials{Parameters: c.tokenParams, Cookie: o.Cookie, Authorization: true}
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
	return err
}

func (c *Authenticator) readSources(o *Options, log *zap.Logger) error {
	var errs [3]error
	if o.JWT != "" {
		c.jwt, errs[0] = c.newTokens(o, log)
	}
	if o.Users != "" {
		c.users, errs[1] = newUserStore(o, c.cache.clear, log)
	}
	if o.Hook != "" {
		c.hook, errs[2] = newAuthHook(o, log)
	}
	return errors.Join(errs[:]...)
}

func (c *Authenticator) newTokens(o *Options, log *zap.Logger) (tokenSource, error) {
	j, err := newJWTVerifier(o, log)
	if err != nil {
		return nil, err
	}
	j.changed = c.cache.clear
	return j, nil
}

// Run reads files again that change, and runs the sources, until ctx is done and
// all of them have ended.
func (c *Authenticator) Run(ctx context.Context) {
	if c == nil {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { c.keys.Watch(ctx) })
	if c.jwt != nil {
		wg.Go(func() { c.jwt.run(ctx) })
	}
	if c.users != nil {
		wg.Go(func() { c.users.run(ctx) })
	}
	if c.hook != nil {
		wg.Go(func() { c.hook.run(ctx) })
	}
	wg.Wait()
}

// Ready is nil, or says which sources cannot answer now, or not as they should.
func (c *Authenticator) Ready() error {
	if c == nil {
		return nil
	}
	errs := [4]error{c.keys.Ready()}
	if c.jwt != nil {
		errs[1] = c.jwt.ready()
	}
	if c.users != nil {
		errs[2] = c.users.ready()
	}
	if c.hook != nil {
		errs[3] = c.hook.ready()
	}
	return proxy.JoinReadiness(errs[:]...)
}

// Has reports whether a user is still in the file; true if there is none.
func (c *Authenticator) HasUser(user string) bool {
	return c == nil || c.users == nil || c.users.has(user)
}

// May reports whether what v was granted is good for another path, too. A hook has said nothing of that.
func (c *Authenticator) CanAccess(v *proxy.Viewer, path string, now time.Time) bool {
	if c == nil {
		return true
	}
	at := *v
	at.Path, at.Route = path, proxy.Route{Stream: path}
	g, ok := v.Grant.(*Grant)
	if !ok || c.hook != nil {
		return false
	}
	a, err := g.access(&at, now)
	return err == nil && a.stream
}

// Remembered is how many credentials are known to be good, and how many may be at most.
func (c *Authenticator) CacheSize() (n, limit int) {
	if c == nil {
		return 0, maxCachedGrants
	}
	return c.cache.len(), maxCachedGrants
}

// Check finds out who v is, and takes from it what is the gate's, also when it is
// refused. Its errors are *proxy.Refusal.
func (c *Authenticator) Check(ctx context.Context, v *proxy.Viewer, now time.Time) error {
	if c == nil {
		v.Subject = v.Certificate
		return nil
	}
	query := v.Query
	v.Taken = c.keepHeader
	if c.users != nil || c.hook != nil {
		v.Taken = c.consumeHeader
	}
	v.Query = v.Taken.Strip(query)
	err := c.authenticate(ctx, v, query, now)
	if v.Taken.Authorization {
		v.Authorization = "" // not before: it has been read now
	}
	if err != nil {
		return c.withChallenges(err, v, now)
	}
	return nil
}

// examine looks at what v shows, with the query as it came.
func (c *Authenticator) authenticate(ctx context.Context, v *proxy.Viewer, query string, now time.Time) error {
	if v.Peer {
		return nil
	}
	s, err := parseCredentials(v, query, c.tokenParams, c.cookie)
	if s.tokenInHeader {
		v.Taken = c.consumeHeader
	}
	if err == nil && v.Protocol == "http" && isWriteMethod(v.Method) {
		err = refuse(proxy.ReadOnly, "credentials are for watching")
	}
	if err == nil {
		err = c.authorize(ctx, v, &s, query, now)
	}
	if err != nil {
		return classifyRefusal(err, s.token != "" || s.basic || s.digest)
	}
	return nil
}

var (
	// ErrBad is wrapped by refusals of those who have shown something that is
	// not good for anything.
	ErrBad = errors.New("bad credentials")
	// ErrChallenged is wrapped by those of viewers who have shown nothing, as players do
	// until they are asked, and have done nothing yet.
	ErrChallenged = errors.New("asked for credentials")
)

// marked marks such refusals. A nonce that is only too old is nobody's fault.
func classifyRefusal(err error, shown bool) error {
	r := *proxy.Refused(err)
	if r.Reason != proxy.Unauthorized {
		return &r
	}
	mark := ErrBad
	if !shown || slices.ContainsFunc(r.Challenges, func(c string) bool { return strings.Contains(c, "stale=true") }) {
		mark = ErrChallenged
	}
	if r.Err != nil {
		mark = fmt.Errorf("%w: %w", mark, r.Err)
	}
	r.Err = mark
	return &r
}

// writes reports whether a method changes what is at the origin: no credentials
// here are for that. What POST does, licences and reports, is not known.
func isWriteMethod(method string) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodPost:
		return false
	}
	return true
}
