package api

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/admission"
	"weir/proxy/server/cluster"
)

// A Viewer is a client that holds a viewer slot. In a cluster, its ID is ID@EDGE.
type Viewer struct {
	admission.ViewerStatus
	Edge string `json:"edge,omitempty"` // empty without a cluster
}

// askViewers returns the viewers of each edge that match the query for it.
func (s *Server) askViewers(
	r *http.Request, queryFor func(edge string) url.Values,
) (lists map[string]admission.ViewerList, unreachable []string, err error) {
	own, err := s.cfg.Operator.ListViewers(r.Context(), queryFor(s.nodeName()))
	if err != nil {
		return nil, nil, err
	}
	return askEdges(s, r, own, func(edge string) cluster.ControlRequest {
		return controlRequest(http.MethodGet, "/admission/viewers", queryFor(edge))
	})
}

// listViewers merges the edges' lists. Its cursor holds the last listed ID of each edge.
func (s *Server) listViewers(r *http.Request) (page ListPage[Viewer], err error) {
	want, err := parsePageRequest(r)
	if err != nil {
		return page, err
	}
	last, err := url.ParseQuery(want.after)
	if err != nil || slices.ContainsFunc(slices.Collect(maps.Values(last)), func(v []string) bool { return v[0] == "" }) {
		return page, errBadCursor
	}
	lists, unreachable, err := s.askViewers(r, func(edge string) url.Values {
		query := r.URL.Query()
		query.Set("limit", strconv.Itoa(want.limit))
		query.Set("before", last.Get(edge))
		return query
	})
	if err != nil {
		return page, err
	}
	page = ListPage[Viewer]{Items: []Viewer{}, Unreachable: unreachable}
	for len(page.Items) < want.limit {
		edge, v, ok := takeNewest(lists)
		if !ok {
			break
		}
		if last.Set(edge, v.ID); s.cfg.Cluster != nil {
			v.ID, v.Edge = v.ID+"@"+edge, edge
		}
		page.Items = append(page.Items, v)
	}
	for _, l := range lists {
		page.Total += l.Total
		if l.More || len(l.Viewers) > 0 {
			page.NextCursor = cursorAfter(last.Encode())
		}
	}
	return page, nil
}

// takeNewest removes the newest viewer from the lists of the edges.
func takeNewest(lists map[string]admission.ViewerList) (edge string, newest Viewer, ok bool) {
	for name, l := range lists {
		if len(l.Viewers) > 0 && (!ok || l.Viewers[0].Since.After(newest.Since)) {
			edge, newest = name, Viewer{ViewerStatus: l.Viewers[0]}
			ok = true
		}
	}
	if l := lists[edge]; ok {
		l.Viewers = l.Viewers[1:]
		lists[edge] = l
	}
	return edge, newest, ok
}

// disconnectViewer kicks a viewer at its edge, and blocks it at all others, where its player would reconnect.
func (s *Server) disconnectViewer(r *http.Request) error {
	isCluster, err := s.coversCluster(r)
	if err != nil {
		return err
	}
	d, err := admission.ParseFor(r.URL.Query(), admission.DefaultKickDuration)
	if err != nil {
		return err
	}
	v, err := s.kick(r, d)
	if err != nil || !isCluster {
		return err
	}
	s.callPeers(r, toAll(http.MethodPut, "/admission/blocks", admission.BlockQuery(v, d)))
	return s.cfg.Operator.Block(r.Context(), v, d)
}

// kick disconnects the viewer that r names, at its edge.
func (s *Server) kick(r *http.Request, d time.Duration) (admission.ViewerStatus, error) {
	id, edge, _ := strings.Cut(r.PathValue("id"), "@")
	if edge == "" || edge == s.nodeName() {
		return s.cfg.Operator.Kick(r.Context(), id, d)
	}
	var result admission.KickResult
	req := controlRequest(http.MethodDelete, "/admission/viewers/"+id, url.Values{"for": {d.String()}})
	err := s.callPeer(r, edge, req, &result)
	return result.Expelled, err
}
