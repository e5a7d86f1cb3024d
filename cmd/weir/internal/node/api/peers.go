package api

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"weir/proxy/format/problem"
	"weir/proxy/monitor/stream"
	"weir/proxy/server/cluster"
)

// controlLoadPath is where other edges request this edge's load and pulls.
const controlLoadPath = "/load"

// routeControl registers the routes that other edges call to cover the cluster, besides those of admission
// control. The rest of the admin API is not open to them.
func (s *Server) routeControl() {
	if s.cfg.Cluster == nil {
		return
	}
	s.cfg.Cluster.HandleControl("GET "+controlLoadPath, returning(s.ownLoad))
	s.cfg.Cluster.HandleControl("GET "+controlSessionsPath, returning(s.ownOriginSessions))
	s.cfg.Cluster.HandleControl("GET "+controlPushesPath,
		returning(func(*http.Request) ([]stream.Push, error) { return s.ownPushes(), nil }))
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

// controlRequest returns a request for another edge.
func controlRequest(method, path string, query url.Values) cluster.ControlRequest {
	target := url.URL{Path: path, RawQuery: query.Encode()}
	return cluster.ControlRequest{Method: method, Target: target.String()}
}

// A requestFunc returns the request for an edge.
type requestFunc func(edge string) cluster.ControlRequest

// toAll sends every edge the same request.
func toAll(method, path string, query url.Values) requestFunc {
	return func(string) cluster.ControlRequest { return controlRequest(method, path, query) }
}

// callPeers sends a request to each other edge, if there is a cluster.
func (s *Server) callPeers(r *http.Request, requestFor requestFunc) []cluster.ControlResponse {
	if s.cfg.Cluster == nil {
		return nil
	}
	requests := map[string]cluster.ControlRequest{}
	for _, edge := range s.cfg.Cluster.OtherEdges() {
		requests[edge] = requestFor(edge)
	}
	return s.cfg.Cluster.Control(r.Context(), requests)
}

// askPeers returns the other edges' JSON responses by name, and the names of those that gave none.
func askPeers[T any](s *Server, r *http.Request, requestFor requestFunc) (results map[string]T, unreachable []string) {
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

// askEdges is like askPeers, but adds own as the result of this edge, and asks no other with ?scope=node.
func askEdges[T any](
	s *Server, r *http.Request, own T, requestFor requestFunc,
) (results map[string]T, unreachable []string, err error) {
	isCluster, err := s.coversCluster(r)
	results = map[string]T{}
	if isCluster {
		results, unreachable = askPeers[T](s, r, requestFor)
	}
	results[s.nodeName()] = own
	return results, unreachable, err
}

// callPeer sends a request to another edge, and decodes its JSON response. An error response becomes the error.
func (s *Server) callPeer(r *http.Request, edge string, c cluster.ControlRequest, result any) error {
	var responses []cluster.ControlResponse
	if s.cfg.Cluster != nil {
		responses = s.cfg.Cluster.Control(r.Context(), map[string]cluster.ControlRequest{edge: c})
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
