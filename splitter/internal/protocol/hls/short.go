package hls

import (
	"net/http"
	"net/url"
	"path"

	"weir/proxy"
)

// redirectShortURL serves NAME.m3u8, a stream's URL at nginx-rtmp and SRS. It leads to ts.m3u8, which has MPEG-TS
// segments as theirs do. The Location is relative because of reverse proxies, and package front adds the token.
func (s *server) redirectShortURL(w http.ResponseWriter, r *http.Request) bool {
	v := proxy.ViewerFrom(r.Context())
	if !s.Router.IsKnown(v.Route.Stream) {
		if _, err := s.Router.OpenFeed(r.Context(), v); err != nil {
			return false // most such URLs are an HTTP origin's playlists, so its response counts
		}
	}
	to := url.URL{Path: path.Base(v.Route.Stream) + tsName, RawQuery: r.URL.RawQuery}
	w.Header().Set("Location", to.String())
	w.Header().Set("Access-Control-Allow-Origin", "*")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusFound)
	return true
}
