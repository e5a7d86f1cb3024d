package front

import (
	"net/http"

	"weir/proxy"
	"weir/proxy/cachecontrol"
	"weir/proxy/httprule"
	"weir/proxy/roster"
)

// canRedirect reports whether admission control may send v to another edge. A lower tier connects only to the origins
// that it is configured with.
func (f *Front) canRedirect(v *proxy.Viewer) bool {
	isEdge := v.Peer || v.UserAgent == "Weir" || v.Via != ""
	return !isEdge && f.cfg.Roster.IsRedirecting() && !roster.IsJustRedirected(v)
}

// prepareRedirect notes what a redirect of r needs. If r itself follows a redirect, it restores the Origin header that
// the browser has replaced with "null".
func (f *Front) prepareRedirect(r *http.Request, rules *httprule.Editor) {
	v := rules.Viewer
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	follows := isRead && r.Header["Upgrade"] == nil && !cachecontrol.IsFromLowerTier(r.Header)
	v.Site, v.CanRedirect = rules.Site, follows && v.CanRedirect
	if rules.Site != httprule.OpaqueSite {
		return
	}
	if site := f.cfg.Roster.SiteOf(v); site != "" {
		r.Header.Set("Origin", site)
		rules.Site, rules.IsOpaque = site, true
	}
}
