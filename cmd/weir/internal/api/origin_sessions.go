package api

import (
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"weir/proxy/cluster"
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
	silentEdge  UncountedReason = "does not respond"
	OlderEdge   UncountedReason = "runs an older release, and needs a drain of its own"
	keylessEdge UncountedReason = "is out of reach without -cluster.key-file, and needs a drain of its own"
	OldProcess  UncountedReason = "has an old process that is stalled or of an older release"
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

func (s *Server) ownOriginSessions(r *http.Request) (OriginSessions, error) {
	return s.cfg.OriginSessions(r.Context()), nil
}

func (s *Server) originSessions(r *http.Request) (OriginSessions, error) {
	all := s.cfg.OriginSessions(r.Context())
	all.Drained = slices.Sorted(maps.Keys(s.cfg.Balancer.SharedDrains()))
	members, ok := s.part("cluster").(*cluster.Cluster)
	if !ok {
		return all, nil
	}
	responses := map[string]cluster.ControlResponse{}
	for _, res := range s.callPeers(r, toAll(http.MethodGet, controlSessionsPath, nil)) {
		responses[res.Edge] = res
	}
	for _, n := range members.Nodes() {
		// An edge that has disappeared without notice may only be cut off.
		hasStopped := n.Bye && time.Since(n.Since) > rejoinTimeout
		if n.Role == cluster.Edge && !n.Self && !hasStopped {
			all.Add(s.sessionsIn(n.Name, responses[n.Name]))
		}
	}
	return all, nil
}

// sessionsIn decodes the response of an edge, which is zero if it was not asked.
func (s *Server) sessionsIn(edge string, res cluster.ControlResponse) (sessions OriginSessions) {
	reason := silentEdge
	switch {
	case res.Code == http.StatusOK && json.Unmarshal(res.Body, &sessions) == nil:
		return sessions
	case res.Code == http.StatusNotFound || errors.Is(res.Err, errors.ErrUnsupported):
		reason = OlderEdge
	case s.cfg.Cluster == nil:
		reason = keylessEdge
	}
	return OriginSessions{Uncounted: []UncountedEdge{{edge, reason}}}
}
