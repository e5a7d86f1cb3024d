package splitter

import (
	"io"
	"net/http"

	"weir/proxy"
)

var _ proxy.AdminProvider = (*Splitter)(nil)

// Admin implements proxy.Adminer:
//
//	GET /picture/PATH   the last key frame of a feed that runs, as an MP4; 404 if none does. It wakes no camera
func (s *Splitter) Admin() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		io.WriteString(w, "GET picture/PATH    the last key frame of a stream that runs, as an MP4\n") //nolint:errcheck // the operator has left
	})
	mux.HandleFunc("GET /picture/{path...}", s.operatorsPicture)
	return mux
}

func (s *Splitter) operatorsPicture(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	f := s.feeds[name{path: "/" + r.PathValue("path"), query: r.URL.RawQuery}]
	s.mu.Unlock()
	if f == nil || f.opens() || f.err != nil {
		http.Error(w, "no such stream runs", http.StatusNotFound)
		return
	}
	b, err := f.shot.take(r.Context(), nil)
	if err != nil {
		http.Error(w, err.Error(), http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "video/mp4")
	w.Write(b) //nolint:errcheck // the operator has left
}
