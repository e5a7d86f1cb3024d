package api

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/proxy/monitor/stream"
)

// A Cluster lists the nodes that this one knows, including itself.
type Cluster struct {
	Enabled bool          `json:"enabled"`
	Name    string        `json:"name"` // of this node
	Nodes   []ClusterNode `json:"nodes"`

	SharesSources bool `json:"shares_sources"` // sources are stored in the cluster, and need no -source-file
	Viewers       int  `json:"viewers"`        // of the edges that have responded
}

// A ClusterNode is an edge or an agent.
type ClusterNode struct {
	Name     string        `json:"name"`
	Role     string        `json:"role"`
	State    string        `json:"state"`
	Version  string        `json:"version,omitempty"` // empty for a node that has left
	Lost     bool          `json:"lost,omitempty"`    // it has left without notice
	Since    time.Time     `json:"since"`
	Started  time.Time     `json:"started"`
	Address  string        `json:"address"`
	Modes    []string      `json:"modes,omitempty"`
	Services []string      `json:"services,omitempty"`
	Load     *LoadSample   `json:"load,omitempty"` // nil unless it is an edge that has responded
	Pulls    []ClusterPull `json:"pulls,omitempty"`
	Redirect []string      `json:"redirect,omitempty"` // where other edges send it viewers
}

// A ClusterPull is a live stream that an edge pulls.
type ClusterPull struct {
	Stream string `json:"stream"`          // as in stream.Key.String
	Peer   string `json:"peer,omitempty"`  // the edge that it is pulled from; empty for an origin
	Input  string `json:"input,omitempty"` // of a published stream, such as "primary publisher"; it has no origin
	stream.Packaging
}

// maxListedPulls limits the pulls that are listed for one edge.
const maxListedPulls = 1000

// ownLoad returns this edge's load and pulls. If there are too many pulls, it prefers those from origins.
func (s *Server) ownLoad(*http.Request) (ClusterNode, error) {
	n := ClusterNode{Load: s.samples.latest(), Pulls: listPulls(s.liveStreams())}
	if n.Load != nil { // viewers move between edges, so samples of different times do not add up
		n.Load.Viewers, _ = s.audience()
	}
	if s.cfg.Roster != nil {
		n.Redirect = s.cfg.Roster.URLs()
	}
	return n, nil
}

func listPulls(live []stream.ActiveStream) []ClusterPull {
	pulls := make([]ClusterPull, len(live))
	for i, r := range live {
		pulls[i].Stream = r.String()
		pulls[i].Packaging = r.Packaging
		if peer, ok := strings.CutPrefix(r.Origin, "edge "); ok {
			pulls[i].Peer = peer
		}
		input, edge, _ := strings.Cut(r.Origin, " at ")
		if input == "fallback" || strings.HasSuffix(input, " publisher") {
			pulls[i].Input, pulls[i].Peer = input, strings.TrimPrefix(edge, "edge ")
		}
	}
	slices.SortFunc(pulls, func(a, b ClusterPull) int {
		return cmp.Or(cmp.Compare(a.Peer, b.Peer), cmp.Compare(a.Stream, b.Stream))
	})
	return pulls[:min(len(pulls), maxListedPulls)]
}

// VersionTopic is the gossip topic on which each node retains the version of its program.
const VersionTopic = "version"

// listNodes returns the nodes of the cluster, without their loads.
func (s *Server) listNodes() []ClusterNode {
	nodes := []ClusterNode{}
	if s.cfg.Members == nil {
		return nodes
	}
	versions := maps.Collect(s.cfg.Members.Retained(VersionTopic))
	versions[s.nodeName()] = []byte(s.cfg.Admin.Summary().Version)
	for _, n := range s.cfg.Members.NodeStatuses() {
		nodes = append(nodes, ClusterNode{
			Name: n.Name, Role: string(n.Role), State: string(n.State), Version: string(versions[n.Name]),
			Lost: n.Lost, Since: n.Since, Started: n.Started, Address: n.Address, Modes: n.Modes, Services: n.Services,
		})
	}
	return nodes
}

func (s *Server) cluster(r *http.Request) (Cluster, error) {
	c := Cluster{
		Enabled: s.cfg.Members != nil, Name: s.nodeName(), Nodes: s.listNodes(), SharesSources: s.cfg.Cluster != nil,
	}
	loads, _ := askPeers[ClusterNode](s, r, toAll(http.MethodGet, controlLoadPath, nil))
	loads[c.Name], _ = s.ownLoad(r)
	for i := range c.Nodes {
		n := &c.Nodes[i]
		n.Load, n.Pulls, n.Redirect = loads[n.Name].Load, loads[n.Name].Pulls, loads[n.Name].Redirect
	}
	for _, n := range loads {
		if n.Load != nil {
			c.Viewers += n.Load.Viewers
		}
	}
	return c, nil
}
