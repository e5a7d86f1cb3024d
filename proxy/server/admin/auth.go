package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// An authorizer controls access to everything but the health checks. The first matching rule applies:
//
//	no token, not on loopback    403
//	token set                    401 unless the request has it
//	no token, on loopback        403 for an unknown host name
//	always                       403 for a cross-origin request that changes state
//
// The host check stops DNS rebinding, where a web page points its own name at 127.0.0.1; IP addresses and localhost
// cannot be rebound. Such a page does not have the token, so with a token any host name is allowed, and Prometheus can
// scrape the node by name.
//
// A request for /metrics that has the metrics token is exempt from these rules.
type authorizer struct {
	loopback    bool
	tokenHash   *[sha256.Size]byte // nil without a token
	metricsHash *[sha256.Size]byte // nil without a metrics token
	host        string             // the host in -admin
	crossOrigin *http.CrossOriginProtection
}

// newAuthorizer returns the authorizer for a listener. It uses the bound address to detect loopback, because the -admin
// flag may contain a host name or no host at all.
func newAuthorizer(o Options, bound net.Addr) *authorizer {
	g := &authorizer{crossOrigin: http.NewCrossOriginProtection()}
	if tcp, ok := bound.(*net.TCPAddr); ok {
		g.loopback = tcp.IP.IsLoopback()
	}
	g.tokenHash, g.metricsHash = hashToken(o.Token), hashToken(o.MetricsToken)
	g.host = hostOnly(o.Addr)
	return g
}

// hashToken returns the hash of a token, or nil if it is empty.
func hashToken(token string) *[sha256.Size]byte {
	if token == "" {
		return nil
	}
	return new(sha256.Sum256([]byte(token)))
}

// protectMetrics is like protect, but also passes requests that have the metrics token.
func (g *authorizer) protectMetrics(next http.Handler) http.Handler {
	protected := g.protect(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if g.metricsHash != nil && hasToken(r, g.metricsHash) {
			next.ServeHTTP(w, r)
		} else {
			protected.ServeHTTP(w, r)
		}
	})
}

// protect passes only authorized requests to next.
func (g *authorizer) protect(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		code, reason := g.authorize(r)
		if code == http.StatusUnauthorized {
			challenge(w.Header(), r)
		}
		if code != 0 {
			http.Error(w, reason, code)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// challenge adds the challenges of a 401 response. That for Basic makes a browser show a login prompt, and hold back
// the response meanwhile. A script that reports the rejection itself avoids it with ?prompt=none.
func challenge(h http.Header, r *http.Request) {
	h.Add("WWW-Authenticate", "Bearer")
	if r.URL.Query().Get("prompt") != "none" {
		h.Add("WWW-Authenticate", `Basic realm="weir"`)
	}
}

// authorize returns 0 if r is allowed, and otherwise a status code and a message.
func (g *authorizer) authorize(r *http.Request) (code int, reason string) {
	switch {
	case g.tokenHash == nil && !g.loopback:
		return http.StatusForbidden,
			"Without a token, the admin API serves only health checks on a non-loopback address. " +
				"Set -admin.token, or bind -admin to 127.0.0.1."
	case g.tokenHash != nil && !hasToken(r, g.tokenHash):
		return http.StatusUnauthorized, "Authentication required: send the value of -admin.token as a bearer token, " +
			"or as the password with any user name."
	case g.tokenHash == nil && !g.isLocalHost(r.Host):
		return http.StatusForbidden,
			"Unknown Host header: use an IP address, localhost or the host name in -admin, or set -admin.token."
	case g.crossOrigin.Check(r) != nil:
		return http.StatusForbidden, "Cross-origin requests may not change anything."
	}
	return 0, ""
}

// hasToken reports whether r carries the token with the given hash. It compares hashes in constant time, which also
// hides the token's length.
func hasToken(r *http.Request, hash *[sha256.Size]byte) bool {
	got := ""
	if _, password, ok := r.BasicAuth(); ok {
		got = password
	} else if scheme, rest, ok := strings.Cut(r.Header.Get("Authorization"), " "); ok &&
		strings.EqualFold(scheme, "Bearer") {
		got = strings.TrimSpace(rest)
	}
	sum := sha256.Sum256([]byte(got))
	return subtle.ConstantTimeCompare(sum[:], hash[:]) == 1
}

// isLocalHost reports whether a Host header is safe from DNS rebinding. An empty one is, because browsers always send a
// host.
func (g *authorizer) isLocalHost(header string) bool {
	host := hostOnly(header)
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return true
	}
	return strings.EqualFold(host, "localhost") || strings.EqualFold(host, g.host)
}

// hostOnly removes the port and IPv6 brackets from hostport.
func hostOnly(hostport string) string {
	if host, _, err := net.SplitHostPort(hostport); err == nil {
		return host
	}
	return strings.Trim(hostport, "[]")
}
