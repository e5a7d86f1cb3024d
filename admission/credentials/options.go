package credentials

import (
	"net/netip"
	"time"
)

// Options configures the sources of credentials. The fields mirror the -admission.* flags.
type Options struct {
	// Keys is the path of the key file for signed URLs.
	Keys string
	// JWT is the URL of a JWKS, or a file that holds a JWKS, PEM keys or an HMAC secret. JWTAlgorithms lists the
	// accepted algorithms (RFC 7518 §3.1). JWTIssuer and JWTAudience are the required iss and aud claims.
	JWT, JWTAlgorithms, JWTIssuer, JWTAudience string
	// JWTPaths is "required" if a JWT must have a path claim.
	JWTPaths string
	// Users is the path of the password file. Realm is the realm of Basic and Digest challenges.
	Users, Realm string
	// Hook is the URL of a MediaMTX-compatible external authentication server, and HookTimeout its request timeout.
	// HookFailOpen allows all viewers while that server is down.
	Hook         string
	HookTimeout  time.Duration
	HookFailOpen bool
	// HookFormat is the protocol of Hook and PublishHook: a key of hookFormats.
	HookFormat string
	// PublishHook is the URL of the server for encoders. Without it, Hook decides, but only in MediaMTX's format.
	PublishHook string
	// Anonymous holds the canonical paths that viewers may watch without credentials.
	Anonymous PathPrefixes
	// AnonymousFrom, if not empty, limits Anonymous to these client addresses.
	AnonymousFrom []netip.Prefix
	// Certificates reports that the listener verifies client certificates, which then count as credentials.
	Certificates bool
	// Tokens lists the query parameters that may carry a token; the default is token and jwt. Cookie is the name of the
	// token cookie.
	Tokens []string
	Cookie string
	// HasPathTokens reports that a token may come in the path.
	HasPathTokens bool
	// Classes lists the priority classes that credentials may name, lowest last. If it is empty, any name is accepted.
	Classes []string
	// Trusted lists load balancers and proxies. They are exempt from the per-client limit on pending password checks.
	Trusted []netip.Prefix
}

// TokenParameters returns the names of the query parameters that may carry a token.
func (o *Options) TokenParameters() []string {
	if len(o.Tokens) == 0 {
		return []string{"token", "jwt"}
	}
	return o.Tokens
}

// hasSource reports whether any source of credentials is configured.
func (o *Options) hasSource() bool {
	return o.Certificates || o.Keys+o.JWT+o.Users+o.Hook+o.PublishHook != ""
}
