package api

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Viewer is a client that holds a viewer slot.
type Viewer struct {
	ID        string    `json:"id"`             // in a cluster, ID@EDGE
	Edge      string    `json:"edge,omitempty"` // empty without a cluster
	Address   string    `json:"address"`
	User      string    `json:"user,omitempty"`
	Path      string    `json:"path"`
	Protocol  string    `json:"protocol"`
	UserAgent string    `json:"user_agent,omitempty"`
	Since     time.Time `json:"since"`
	SentBytes int64     `json:"sent_bytes"`

	TokenID    string    `json:"token_id,omitempty"`
	TokenUntil time.Time `json:"token_until,omitzero"`
}

// An edgeViewers is a page of one edge's viewers, newest first.
type edgeViewers struct {
	Viewers []Viewer
	Total   int
	More    bool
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
	lists, unreachable, err := askEdges[edgeViewers](s, r, func(edge string) legacyRouteRequest {
		query := r.URL.Query()
		query.Set("limit", strconv.Itoa(want.limit))
		query.Set("before", last.Get(edge))
		return legacyRouteRequest{method: http.MethodGet, path: "/admission/viewers", query: query}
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
		if page.Total += l.Total; l.More || len(l.Viewers) > 0 {
			page.NextCursor = cursorAfter(last.Encode())
		}
	}
	return page, nil
}

// takeNewest removes the newest viewer from the lists of the edges.
func takeNewest(lists map[string]edgeViewers) (edge string, newest Viewer, ok bool) {
	for name, l := range lists {
		if len(l.Viewers) > 0 && (!ok || l.Viewers[0].Since.After(newest.Since)) {
			edge, newest, ok = name, l.Viewers[0], true
		}
	}
	if l := lists[edge]; ok {
		l.Viewers = l.Viewers[1:]
		lists[edge] = l
	}
	return edge, newest, ok
}

// A kickResult is the response of the released route that disconnects a viewer.
type kickResult struct{ Expelled Viewer }

// disconnectViewer kicks a viewer at its edge, and blocks it at all others, where its player would reconnect.
func (s *Server) disconnectViewer(r *http.Request) (err error) {
	id, edge, _ := strings.Cut(r.PathValue("id"), "@")
	kick := legacyRouteRequest{method: r.Method, path: "/admission/viewers/" + id, query: r.URL.Query()}
	var result kickResult
	if edge == "" || edge == s.nodeName() {
		err = s.call(r, kick, &result)
	} else {
		err = s.callPeer(r, edge, kick, &result)
	}
	if err != nil || s.cfg.Cluster == nil {
		return err
	}
	v := result.Expelled
	block := toAll(http.MethodPut, "/admission/blocks",
		url.Values{"address": {v.Address}, "user": {v.User}, "path": {v.Path}, "for": {kick.query.Get("for")}})
	s.callPeers(r, block)
	return s.call(r, block(s.nodeName()), nil)
}
