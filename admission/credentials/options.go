package credentials

import (
	"net/netip"
	"time"
)

// Options say which sources there are, and where credentials are looked for. They are flags of the gate.
type Options struct {
	// Keys is a file of keys for signed URLs.
	Keys string
	// JWT is the URL of a JWKS, or a file with one, or with a key in PEM; JWTAlgorithms are
	// the ones accepted (RFC 7518 §3.1); JWTIssuer and JWTAudience what iss and aud must be.
	JWT, JWTAlgorithms, JWTIssuer, JWTAudience string
	// JWTPaths is "required" if tokens must have a claim about paths.
	JWTPaths string
	// Users is a file of names and passwords, Realm what viewers are told that they are for.
	Users, Realm string
	// Hook is the URL that is asked with MediaMTX's fields, HookTimeout how long it may
	// take, HookOpen whether viewers come in while it is down.
	Hook        string
	HookTimeout time.Duration
	HookOpen    bool
	// Certificates says that the front verifies viewers' certificates: they are credentials then.
	Certificates bool
	// Tokens are the names of parameters that carry a token, none for the usual ones; Cookie is that of a cookie.
	Tokens []string
	Cookie string
	// Classes are those that credentials may name, the lowest last. None: any.
	Classes []string
	// Trusted are load balancers and proxies, from which many viewers come with their passwords.
	Trusted []netip.Prefix
}

// Parameters are the names of those that carry a token.
func (o *Options) TokenParameters() []string {
	if len(o.Tokens) == 0 {
		return []string{"token", "jwt"}
	}
	return o.Tokens
}

// asks reports whether there is a source.
func (o *Options) hasSource() bool {
	return o.Certificates || o.Keys != "" || o.JWT != "" || o.Users != "" || o.Hook != ""
}
