package credentials

import (
	"time"

	"weir/proxy"
)

// Sources is the former name of [Authenticator].
//
// Deprecated: Use [Authenticator].
type Sources = Authenticator

// Under is the former name of [PathPrefixes].
//
// Deprecated: Use [PathPrefixes].
type Under = PathPrefixes

// Admits calls [Grant.Authorize].
//
// Deprecated: Use [Grant.Authorize].
func (g *Grant) Admits(v *proxy.Viewer, now time.Time) error { return g.Authorize(v, now) }

// Has calls [Authenticator.HasUser].
//
// Deprecated: Use [Authenticator.HasUser].
func (c *Authenticator) Has(user string) bool { return c.HasUser(user) }

// May calls [Authenticator.CanAccess].
//
// Deprecated: Use [Authenticator.CanAccess].
func (c *Authenticator) May(v *proxy.Viewer, path string, now time.Time) bool {
	return c.CanAccess(v, path, now)
}

// Remembered calls [Authenticator.CacheSize].
//
// Deprecated: Use [Authenticator.CacheSize].
func (c *Authenticator) Remembered() (n, limit int) { return c.CacheSize() }

// Open calls [Options.Warnings].
//
// Deprecated: Use [Options.Warnings].
func (o *Options) Open() []string { return o.Warnings() }

// Parameters calls [Options.TokenParameters].
//
// Deprecated: Use [Options.TokenParameters].
func (o *Options) Parameters() []string { return o.TokenParameters() }

// TokenOfQuery calls [TokenFromQuery].
//
// Deprecated: Use [TokenFromQuery].
func TokenOfQuery(query string, names []string, rtsp bool) (token string, n int) {
	return TokenFromQuery(query, names, rtsp)
}

// TokenOfCookie calls [TokenFromCookie].
//
// Deprecated: Use [TokenFromCookie].
func TokenOfCookie(header, name string) string { return TokenFromCookie(header, name) }
