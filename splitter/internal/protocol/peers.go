package protocol

import (
	"net/http"

	"weir/proxy"
	"weir/splitter/internal/output/derive"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/web"
)

// servePeers adds the routes by which other edges read this one's recordings and derived audio. They must precede the
// routes of HLS, which has the same prefix.
func servePeers(e *Dependencies, _ *Servers) {
	handle := func(prefix string, serve func(http.ResponseWriter, *http.Request, *proxy.Viewer)) {
		e.Router.Handle(web.Route{
			Kind: proxy.RouteSegmented, Prefix: prefix, Accepts: web.AcceptAll,
			Serve: func(w http.ResponseWriter, r *http.Request) bool {
				if v := proxy.ViewerFrom(r.Context()); v.Peer {
					serve(w, r, v)
				} else {
					e.Router.Refuse(w, &proxy.Refusal{Reason: proxy.Forbidden})
				}
				return true
			},
		})
	}
	handle(timeshift.PeerSuffix, func(w http.ResponseWriter, r *http.Request, v *proxy.Viewer) {
		e.Timeshift.ServePeer(w, r, v.Route.Stream)
	})
	handle(derive.PeerPrefix, func(w http.ResponseWriter, r *http.Request, v *proxy.Viewer) {
		derive.ServePeer(w, r, e.Feeds.Active(web.KeyOf(v)), v.Route.Suffix)
	})
}
