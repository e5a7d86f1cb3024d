package credentials

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"go.uber.org/zap"

	"weir/admission/internal/reload"
	"weir/proxy"
	"weir/proxy/monitor/alert"
)

// maxJWT is the maximum length of a JWT in bytes.
const maxJWT = maxToken

// jwtLeeway is how far the issuer's clock may be ahead, as seen in nbf (RFC 7519 §4.1.5). exp gets no leeway.
const jwtLeeway = 30 * time.Second

// A jwtVerifier verifies JSON Web Tokens (RFC 7519) with keys from either a file or a JWKS URL. If the keys cannot be
// reloaded, the last good ones stay in use.
type jwtVerifier struct {
	options      []jwt.ParserOption // all parser options except the clock
	requirePaths bool               // reject tokens without a path claim
	hasAudience  bool               // the options require one

	foreignAudience atomic.Pointer[foreignRefusal] // of the last token that was refused for it

	file   *reload.File[jwtKeys]
	remote *jwksFetcher

	changed func() // called when the keys change; may be nil; must be set before run
}

// newJWTVerifier returns the verifier that o configures, or nil if there is none. It reads a key file immediately,
// whereas run fetches the keys of a URL.
func newJWTVerifier(o *Options, log *zap.Logger) (*jwtVerifier, error) {
	if o.JWT == "" {
		return nil, nil
	}
	algorithms, err := parseJWTAlgorithms(o.JWTAlgorithms)
	if err != nil {
		return nil, err
	}
	j := &jwtVerifier{options: jwtOptions(o, algorithms), requirePaths: o.JWTPaths == "required"}
	j.hasAudience = o.JWTAudience != ""
	if isURL(o.JWT) {
		j.remote, err = newJWKSFetcher(o.JWT, algorithms, log)
	} else {
		j.file, err = reload.Open("admission.jwt", o.JWT, jwtFileParser(algorithms), log)
	}
	if err != nil {
		return nil, err
	}
	if j.file != nil {
		j.file.Changed = j.notifyChanged
	} else {
		j.remote.changed = j.notifyChanged
	}
	return j, nil
}

// isURL reports whether s is an HTTP or HTTPS URL rather than a file name.
func isURL(s string) bool {
	scheme, _, ok := strings.Cut(s, "://")
	return ok && (strings.EqualFold(scheme, "http") || strings.EqualFold(scheme, "https"))
}

// parseJWTAlgorithms parses a list of signature algorithms. It rejects "none" (RFC 8725 §3.2).
func parseJWTAlgorithms(list string) ([]string, error) {
	names := strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
	for _, name := range names {
		switch name {
		case "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "HS256",
			"HS384", "HS512":
		default:
			return nil, fmt.Errorf(
				"-admission.jwt-algorithms: %q is unsupported; use EdDSA, or RS, PS, ES or HS with 256, 384 or 512",
				name)
		}
	}
	if len(names) == 0 {
		return nil, errors.New("-admission.jwt-algorithms: must not be empty")
	}
	return names, nil
}

func jwtOptions(o *Options, algorithms []string) []jwt.ParserOption {
	options := []jwt.ParserOption{
		jwt.WithValidMethods(algorithms),
		jwt.WithExpirationRequired(),
		jwt.WithLeeway(jwtLeeway),
		jwt.WithStrictDecoding(), // so that each token has only one valid encoding
	}
	if o.JWTIssuer != "" {
		options = append(options, jwt.WithIssuer(o.JWTIssuer))
	}
	if o.JWTAudience != "" {
		options = append(options, jwt.WithAudience(o.JWTAudience))
	}
	return options[:len(options):len(options)] // clipped, because concurrent verifications append to it
}

// Warnings describes the JWT settings that accept more tokens than an operator may expect, for the startup log.
func (o *Options) Warnings() (what []string) {
	if o.JWT == "" {
		return nil
	}
	if o.JWTPaths != "required" {
		what = append(what, "tokens without a path claim can play every path; set -admission.jwt-paths required")
	}
	return what
}

func (j *jwtVerifier) notifyChanged() {
	if j.changed != nil {
		j.changed()
	}
}

// run reloads the keys until ctx is done.
func (j *jwtVerifier) run(ctx context.Context) {
	if j == nil {
		return
	}
	j.file.Watch(ctx)
	j.remote.run(ctx)
}

// ready returns an error if no keys have been fetched yet, or proxy.DegradedError if they cannot be reloaded.
func (j *jwtVerifier) ready() error {
	switch {
	case j == nil:
		return nil
	case j.remote != nil:
		return j.remote.ready()
	}
	return j.file.Ready()
}

// keys returns the current keys, or nil before the first successful fetch.
func (j *jwtVerifier) keys() jwtKeys {
	if j.file != nil {
		return j.file.Get()
	}
	return j.remote.get()
}

// verify returns the grant of a token. If no known key has signed it, verify may wait up to jwksWaitTimeout for a
// JWKS refresh. Errors are *proxy.Refusal and contain no part of the token: Forbidden if it is expired or not yet
// valid, AuthUnavailable while there are no keys, and otherwise Unauthorized.
func (j *jwtVerifier) verify(token string, now time.Time) (*Grant, error) {
	if len(token) > maxJWT {
		return nil, refuse(proxy.Unauthorized, "JWT is longer than 16 KiB")
	}
	c, err := j.parse(token, now)
	if mayHaveNewKey(err) && j.remote.refresh() {
		c, err = j.parse(token, now)
	}
	if err != nil {
		return nil, jwtRefusal(err)
	}
	if j.requirePaths && !c.hasPathClaim() {
		return nil, refuse(proxy.Forbidden, "JWT has no path, paths or mediamtx_permissions claim")
	}
	all, _ := c.GetAudience()
	if audience := cmp.Or(all...); audience != "" && !j.hasAudience && !c.hasPathClaim() { // RFC 7519 §4.1.3
		j.foreignAudience.Store(&foreignRefusal{audience, time.Now()})
		return nil, refuse(proxy.Unauthorized, "JWT has an audience and no path claim; set -admission.jwt-audience")
	}
	g, err := c.grant(token)
	if err != nil {
		return nil, refuse(proxy.Unauthorized, "invalid JWT: "+err.Error())
	}
	return g, nil
}

// alerts reports that correctly signed tokens are refused for their audience.
func (j *jwtVerifier) alerts() []alert.Alert {
	last := j.foreignAudience.Load()
	if last == nil || time.Since(last.at) >= foreignRefusalTTL {
		return nil
	}
	return []alert.Alert{{
		Kind: alert.JWTAudience, NeedsLog: true, Error: fmt.Sprintf("a token has the audience %.200q", last.what),
		Message: "JWTs with an audience and no path claim are refused; if they are for this edge, set " +
			"-admission.jwt-audience",
	}}
}

// mayHaveNewKey reports whether a token that has failed with err may be signed with a key that the JWKS has gained.
// Some issuers keep the ID of the old one.
func mayHaveNewKey(err error) bool {
	isWrong := errors.Is(err, errJWTKeyWrong) || errors.Is(err, jwt.ErrTokenSignatureInvalid)
	return isWrong || errors.Is(err, errJWTKeyUnknown)
}

// maxExpiry is a Unix time in the year 9892. encoding/json rejects years after 9999.
const maxExpiry = 250e9

// inspect implements Authenticator.Inspect. The parser checks the claims only after the signature.
func (j *jwtVerifier) inspect(token string) (claim Claim, id string, err error) {
	c, err := j.parse(token, time.Now())
	isEarlyOrLate := errors.Is(err, jwt.ErrTokenNotValidYet) || errors.Is(err, jwt.ErrTokenExpired)
	if err != nil && !isEarlyOrLate {
		return claim, "", jwtRefusal(err)
	}
	if len(token) > maxJWT || c.ExpiresAt == nil {
		return claim, "", errors.New("the JWT is too long, or lacks exp")
	}
	g, err := c.grant(token)
	if err != nil {
		return claim, "", err
	}
	until := time.Unix(min(g.Until.Unix(), maxExpiry), 0)
	claim = Claim{Path: g.Path, Subject: g.Subject, Publish: g.publish != nil, Until: until, LiveOnly: g.isLiveOnly}
	return claim, g.TokenID, nil
}

func (j *jwtVerifier) parse(token string, now time.Time) (*jwtClaims, error) {
	keys := j.keys()
	if keys == nil {
		return nil, errJWTNoKeys
	}
	var c jwtClaims
	p := jwt.NewParser(append(j.options, jwt.WithTimeFunc(func() time.Time { return now }))...)
	_, err := p.ParseWithClaims(token, &c, keys.find)
	if err == nil && !now.Before(c.ExpiresAt.Time) {
		err = jwt.ErrTokenExpired
	}
	return &c, err
}

// Errors from looking up the key of a token.
var (
	errJWTNoKeys     = errors.New("JWKS has not been fetched yet")
	errJWTKeyUnknown = errors.New("unknown key ID")
	errJWTKeyWrong   = errors.New("key does not support the algorithm")
	errJWTHeader     = errors.New("unsupported header")
)

// jwtRefusals maps verification errors to refusals. The first match wins, so a token is reported as expired only if it
// is otherwise valid.
var jwtRefusals = []struct {
	err    error
	reason proxy.Reason
	why    string
}{
	{errJWTNoKeys, proxy.AuthUnavailable, "JWKS has not been fetched yet"},
	{errJWTKeyUnknown, proxy.Unauthorized, "JWT has an unknown key ID"},
	{errJWTKeyWrong, proxy.Unauthorized, "JWT algorithm does not match its key"},
	{errJWTHeader, proxy.Unauthorized, "JWT has an unsupported header"},
	{jwt.ErrTokenMalformed, proxy.Unauthorized, "JWT is malformed"},
	{jwt.ErrTokenSignatureInvalid, proxy.Unauthorized, "JWT signature or algorithm is invalid"},
	{jwt.ErrTokenRequiredClaimMissing, proxy.Unauthorized, "JWT lacks a required claim (exp, iss or aud)"},
	{jwt.ErrTokenInvalidIssuer, proxy.Unauthorized, "JWT issuer does not match -admission.jwt-issuer"},
	{jwt.ErrTokenInvalidAudience, proxy.Unauthorized, "JWT audience does not match -admission.jwt-audience"},
	{jwt.ErrTokenExpired, proxy.Forbidden, "JWT has expired"},
	{jwt.ErrTokenNotValidYet, proxy.Forbidden, "JWT is not valid yet; check the issuer's clock"},
}

func jwtRefusal(err error) *proxy.Refusal {
	for _, r := range jwtRefusals {
		if !errors.Is(err, r.err) {
			continue
		}
		refusal := refuse(r.reason, r.why)
		if r.reason == proxy.AuthUnavailable {
			refusal.RetryAfter = jwksRetryAfter
		}
		return refusal
	}
	return refuse(proxy.Unauthorized, "JWT cannot be verified")
}

// withoutURL strips the URL, which may contain credentials, from an http.Client error.
func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}
