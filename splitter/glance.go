package splitter

import (
	"net/http"

	"weir/proxy"
	"weir/splitter/hls"
)

// titleName is what a station has on the air, as text, below the feed's path.
const titleName = "/title.txt"

// glance answers with the last key frame of a feed that runs, or its title.
func (s *Splitter) glance(w http.ResponseWriter, r *http.Request) bool {
	v := proxy.ViewerFrom(r.Context())
	f, name := s.activeFeed(routedName(v)), v.Route.Suffix
	if f == nil && !s.knows(v.Route.Stream) {
		return false
	}
	ticket := s.admitHTTP(w, r)
	if ticket == nil {
		return true
	}
	defer ticket.Close()
	ticket.Failed() // whoever only looks needs no place: a page has many pictures
	w.Header().Set("Access-Control-Allow-Origin", "*")
	if f == nil {
		http.Error(w, "Nobody is watching the stream now: ask again while somebody does.", http.StatusNotFound)
		return true
	}
	a, err := &hls.Response{Type: "text/plain; charset=utf-8", Pieces: [][]byte{[]byte(f.flow.Title())}}, error(nil)
	if name != titleName {
		a, err = s.snapshot(r.Context(), f, name)
	}
	if err != nil {
		s.refuseSnapshot(w, err)
		return true
	}
	for _, n := range s.writeAnswer(w, r, a) {
		ticket.Sent(n)
		f.stream.sent.Add(uint64(n))
	}
	return true
}
