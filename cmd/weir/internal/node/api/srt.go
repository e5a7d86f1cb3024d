package api

import (
	"fmt"
	"net/http"
	"slices"

	"weir/proxy/monitor/stream"
)

func (s *Server) listSRTConnections(r *http.Request) (ListPage[stream.SRTConnection], error) {
	var all []stream.SRTConnection
	if s.cfg.Splitter != nil {
		all = s.cfg.Splitter.SRTConnections()
	}
	if path := r.URL.Query().Get("path"); path != "" {
		all = slices.DeleteFunc(all, func(c stream.SRTConnection) bool { return c.Path != path })
	}
	return pageOf(r, all, func(c stream.SRTConnection) string {
		return fmt.Sprint(c.Path, " ", c.Role, " ", c.Address, " ", c.Since.UnixNano())
	})
}
