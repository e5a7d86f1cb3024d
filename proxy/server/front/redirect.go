package front

import (
	"net/http"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/roster"
)

// canRedirect reports whether admission control may send v to another edge. A lower tier connects only to the origins
// that it is configured with.
func (f *Front) canRedirect(v *proxy.Viewer) bool {
	isEdge := v.Peer || v.UserAgent == "Weir" || v.Via != ""
	return !isEdge && f.cfg.Roster.IsRedirecting() && !roster.IsJustRedirected(v)
}

// prepareRedirect notes what a redirect of r needs.
func prepareRedirect(r *http.Request, v *proxy.Viewer, site string) {
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	follows := isRead && r.Header["Upgrade"] == nil && !cachecontrol.IsFromLowerTier(r.Header)
	v.Site, v.CanRedirect = site, follows && v.CanRedirect
}

// restoreSite restores the Origin header that a browser has replaced with "null" because r follows a redirect.
func (f *Front) restoreSite(r *http.Request, rules *httprule.Editor) {
	if site := f.cfg.Roster.SiteOf(rules.Viewer); site != "" {
		r.Header.Set("Origin", site)
		rules.Site, rules.IsOpaque = site, true
	}
}
