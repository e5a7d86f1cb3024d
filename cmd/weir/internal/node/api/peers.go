package api

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"weir/proxy"
	"weir/proxy/format/problem"
	"weir/proxy/monitor/stream"
	"weir/proxy/server/cluster"
)

// controlLoadPath is where other edges request this edge's load and pulls.
const controlLoadPath = "/load"

// routeControl registers the routes that other edges call to cover the cluster. The rest of the admin API is not open
// to them.
func (s *Server) routeControl() {
	if s.cfg.Cluster == nil {
		return
	}
	s.cfg.Cluster.HandleControl("GET "+controlLoadPath, returning(s.ownLoad))
	s.cfg.Cluster.HandleControl("GET "+controlSessionsPath, returning(s.ownOriginSessions))
	s.cfg.Cluster.HandleControl("GET "+controlPushesPath,
		returning(func(*http.Request) ([]stream.Push, error) { return s.ownPushes(), nil }))
	gate := http.StripPrefix("/admission", s.part("admission").(proxy.AdminProvider).Admin())
	for _, pattern := range []string{
		"GET /admission/viewers", "DELETE /admission/viewers/{id}", "PUT /admission/blocks",
		"GET /admission/bans", "DELETE /admission/bans/{address...}",
	} {
		s.cfg.Cluster.HandleControl(pattern, gate)
	}
}

func (s *Server) nodeName() string { return s.states.Events.Node }

// coversCluster reports whether r applies to the other edges too.
func (s *Server) coversCluster(r *http.Request) (bool, error) {
	switch r.URL.Query().Get("scope") {
	case "", "cluster":
		return s.cfg.Cluster != nil, nil
	case "node":
		return false, nil
	}
	return false, badRequest("scope must be cluster or node")
}

func (c legacyRouteRequest) control() cluster.ControlRequest {
	target := url.URL{Path: c.path, RawQuery: c.query.Encode()}
	return cluster.ControlRequest{Method: c.method, Target: target.String()}
}

// toAll returns a requestFor function that sends every edge the same request.
func toAll(method, path string, query url.Values) func(edge string) legacyRouteRequest {
	return func(string) legacyRouteRequest { return legacyRouteRequest{method: method, path: path, query: query} }
}

// callPeers sends a request to each other edge, if there is a cluster.
func (s *Server) callPeers(r *http.Request, requestFor func(edge string) legacyRouteRequest) []cluster.ControlResponse {
	if s.cfg.Cluster == nil {
		return nil
	}
	requests := map[string]cluster.ControlRequest{}
	for _, edge := range s.cfg.Cluster.OtherEdges() {
		requests[edge] = requestFor(edge).control()
	}
	return s.cfg.Cluster.Control(r.Context(), requests)
}

// askPeers returns the other edges' JSON responses by name, and the names of those that gave none.
func askPeers[T any](
	s *Server, r *http.Request, requestFor func(edge string) legacyRouteRequest,
) (results map[string]T, unreachable []string) {
	results = map[string]T{}
	for _, res := range s.callPeers(r, requestFor) {
		var result T
		if res.Code != http.StatusOK || json.Unmarshal(res.Body, &result) != nil {
			unreachable = append(unreachable, res.Edge)
			continue
		}
		results[res.Edge] = result
	}
	return results, unreachable
}

// askEdges is like askPeers, but includes this edge, and only this one with ?scope=node. Its error is the result.
func askEdges[T any](
	s *Server, r *http.Request, requestFor func(edge string) legacyRouteRequest,
) (results map[string]T, unreachable []string, err error) {
	var own T
	isCluster, err := s.coversCluster(r)
	if err == nil {
		err = s.call(r, requestFor(s.nodeName()), &own)
	}
	if results = map[string]T{}; err == nil && isCluster {
		results, unreachable = askPeers[T](s, r, requestFor)
	}
	results[s.nodeName()] = own
	return results, unreachable, err
}

// callPeer is like call, for another edge.
func (s *Server) callPeer(r *http.Request, edge string, c legacyRouteRequest, result any) error {
	var responses []cluster.ControlResponse
	if s.cfg.Cluster != nil {
		responses = s.cfg.Cluster.Control(r.Context(), map[string]cluster.ControlRequest{edge: c.control()})
	}
	if len(responses) == 0 {
		return problem.New(http.StatusNotFound, "the cluster has no edge %.63q", edge)
	}
	switch res := responses[0]; {
	case res.Err != nil:
		return problem.New(http.StatusBadGateway, "edge %s: %v", edge, res.Err)
	case res.Code != http.StatusOK:
		return problem.New(max(res.Code, http.StatusBadRequest), "%s", strings.TrimSpace(string(res.Body)))
	default:
		return json.Unmarshal(res.Body, result)
	}
}
