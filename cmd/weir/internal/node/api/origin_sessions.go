package api

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

	"weir/proxy/server/cluster"
)

// controlSessionsPath is where other edges request the OriginSessions of this edge.
const controlSessionsPath = "/origin-sessions"

// OriginSessions counts the sessions that edges have at the origins.
type OriginSessions struct {
	Sessions  map[string]int  `json:"sessions"` // by "scheme://name"; an origin without any is left out
	Uncounted []UncountedEdge `json:"uncounted,omitempty"`
	Drained   []string        `json:"drained,omitempty"` // the names with a drain at every edge
}

// An UncountedEdge may have sessions that OriginSessions lacks.
type UncountedEdge struct {
	Edge   string          `json:"edge"`
	Reason UncountedReason `json:"reason"`
}

// An UncountedReason completes a sentence that begins with the name of an edge.
type UncountedReason string

// The reasons why an edge is not counted.
const (
	SilentEdge   UncountedReason = "does not respond"
	departedEdge UncountedReason = "has just left the cluster, perhaps for an upgrade"
	isolatedEdge UncountedReason = "has not found its cluster"
	keylessEdge  UncountedReason = "is out of reach without -cluster.key-file, and needs a drain of its own"
	OldProcess   UncountedReason = "has an old process that is stalled"
)

// rejoinTimeout is how long an edge that has left the cluster may be about to return from an upgrade.
const rejoinTimeout = 5 * time.Second

// Add adds the figures of another edge or process.
func (o *OriginSessions) Add(other OriginSessions) {
	for origin, n := range other.Sessions {
		o.Sessions[origin] += n
	}
	o.Uncounted = append(o.Uncounted, other.Uncounted...)
}

// ownOriginSessions also names the edges that this one has lost, of which an edge that has started since knows nothing.
func (s *Server) ownOriginSessions(r *http.Request) (OriginSessions, error) {
	own := s.cfg.OriginSessions(r.Context())
	if s.cfg.Members == nil {
		return own, nil
	}
	for _, n := range s.cfg.Members.Nodes() {
		switch {
		case n.Role != cluster.Edge || n.Self:
		case n.State == cluster.Left && !n.Bye: // it may only be cut off
			own.Uncounted = append(own.Uncounted, UncountedEdge{n.Name, SilentEdge})
		case n.State == cluster.Left && time.Since(n.Since) < rejoinTimeout:
			own.Uncounted = append(own.Uncounted, UncountedEdge{n.Name, departedEdge})
		case n.State != cluster.Left && s.cfg.Cluster == nil:
			own.Uncounted = append(own.Uncounted, UncountedEdge{n.Name, keylessEdge})
		}
	}
	return own, nil
}

func (s *Server) originSessions(r *http.Request) (OriginSessions, error) {
	responses := s.callPeers(r, toAll(http.MethodGet, controlSessionsPath, nil))
	all, err := s.ownOriginSessions(r)
	all.Drained = slices.Sorted(maps.Keys(s.cfg.Balancer.SharedDrains()))
	hasResponded := map[string]bool{s.nodeName(): true}
	for _, res := range responses {
		all.Add(sessionsIn(res))
		hasResponded[res.Edge] = res.Code == http.StatusOK
	}
	isNamed := map[string]bool{}
	all.Uncounted = slices.DeleteFunc(all.Uncounted, func(e UncountedEdge) bool {
		isNeedless := isNamed[e.Edge] || hasResponded[e.Edge] && e.Reason != OldProcess
		isNamed[e.Edge] = isNamed[e.Edge] || !isNeedless
		return isNeedless
	})
	if s.cfg.Cluster != nil && len(responses) == 0 && s.cfg.Cluster.Ready() != nil {
		all.Uncounted = append(all.Uncounted, UncountedEdge{s.nodeName(), isolatedEdge})
	}
	return all, err
}

// sessionsIn decodes the response of an edge.
func sessionsIn(res cluster.ControlResponse) (sessions OriginSessions) {
	if res.Code == http.StatusOK && json.Unmarshal(res.Body, &sessions) == nil {
		return sessions
	}
	return OriginSessions{Uncounted: []UncountedEdge{{res.Edge, SilentEdge}}}
}
