package front

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"weir/proxy"
)

// addCookies adds the cookies of an approval, which may be nil, to the header of its viewer's response. A service that
// has renewed a session may no longer accept the old cookie.
func addCookies(h http.Header, a *proxy.Approval) {
	if a != nil && a.Cookies != nil {
		h["Set-Cookie"] = slices.Concat(h["Set-Cookie"], a.Cookies)
	}
}

// dropApprovalHeaders removes the headers of an approval, which may be nil, from its viewer's request. CGI and its
// successors read Remote_User as Remote-User.
func dropApprovalHeaders(h http.Header, a *proxy.Approval) {
	if a == nil {
		return
	}
	maps.DeleteFunc(h, func(name string, _ []string) bool {
		return slices.ContainsFunc(a.Headers, func(own string) bool {
			return strings.EqualFold(separators.Replace(name), separators.Replace(own))
		})
	})
}

var separators = strings.NewReplacer("_", "-", ".", "-")
