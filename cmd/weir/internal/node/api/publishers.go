package api

import (
	"net/http"
	"slices"

	"weir/proxy/format/problem"
	"weir/proxy/monitor/stream"
)

func (s *Server) listPublishers(r *http.Request) (ListPage[stream.Publisher], error) {
	var all []stream.Publisher
	if s.cfg.Splitter != nil {
		all = s.cfg.Splitter.Publishers()
	}
	if path := r.URL.Query().Get("path"); path != "" {
		all = slices.DeleteFunc(all, func(p stream.Publisher) bool { return p.Path != path })
	}
	return pageOf(r, all, func(p stream.Publisher) string { return p.Path + " " + p.ID })
}

func (s *Server) disconnectPublisher(r *http.Request) error {
	if !s.cfg.DisconnectPublisher(r.PathValue("id")) {
		return problem.New(http.StatusNotFound, "no publisher at this edge has this ID")
	}
	return nil
}
