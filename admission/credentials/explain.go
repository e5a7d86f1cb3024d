package credentials

import (
	"net/http"
	"time"

	"weir/proxy"
)

// Accepted returns the kinds of credentials of which the request of v needs one, or nil if it needs none. It verifies
// nothing. Like Check, it removes Weir's credentials from v.Query.
func (c *Authenticator) Accepted(v *proxy.Viewer, now time.Time) (kinds []string) {
	if c == nil {
		return nil
	}
	v.Query = c.keepHeader.Strip(v.Query)
	t := authResult{v: v, now: now}
	canBeOpen := c.anonymous != nil && (!isWriteMethod(v.Method) || v.Method == http.MethodPost)
	isOpen := canBeOpen && t.acceptAnonymous(c.anonymous, c.users == nil && c.hook == nil)
	if isOpen && len(c.anonymousFrom) == 0 {
		return nil
	}
	add := func(kind string, isAccepted bool) {
		if isAccepted {
			kinds = append(kinds, kind)
		}
	}
	add("address", isOpen)
	add("signed-url", c.keys != nil)
	add("jwt", c.jwt != nil)
	add("certificate", c.hasCertificates && !v.Publish)
	add("password", c.users != nil)
	add("hook", c.hookFor(v) != nil)
	return kinds
}
