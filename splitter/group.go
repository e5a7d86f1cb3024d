package splitter

import (
	"net/http"

	"weir/proxy"
)

// serveGroup serves the multicast group that a udpxy or msd_lite client names in its URL. The query is ignored: it
// sets buffer sizes for those proxies.
func (s *Splitter) serveGroup(w http.ResponseWriter, r *http.Request) bool {
	f, err := s.openFeed(r.Context(), proxy.ViewerFrom(r.Context()))
	if err != nil {
		s.refuseHTTP(w, err)
		return true
	}
	s.serveTransport(w, r, f)
	return true
}
