package cluster

import (
	"context"
	"net"

	"go.uber.org/zap"

	"weir/proxy"
)

// A Simulation is a fixed set of caching edges, as one of them sees it. It has no gossip and no sockets, so that tests
// can run a cluster on simulated time.
type Simulation struct {
	Self  string
	Edges []string // their names, which are also their addresses
	Dial  func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Simulate returns the Upstream of one edge of a simulated cluster, in front of next.
func Simulate(s Simulation, next proxy.Upstream, origins proxy.Origins) *Upstream {
	c, view := &Cluster{log: zap.NewNop()}, &membershipView{}
	c.self.Name, c.self.ID, c.keyring.keys = s.Self, newID(s.Self), [][]byte{make([]byte, 32)}
	c.dial = func(ctx context.Context, n *Node, _ string) (net.Conn, error) {
		return s.Dial(ctx, "tcp", net.JoinHostPort(n.Name, "80"))
	}
	for _, name := range s.Edges {
		id := Identity{Name: name, ID: newID(name), Role: Edge, Modes: []string{"cache"}}
		view.nodes = append(view.nodes, Node{Identity: id, State: Alive, Self: name == s.Self, contact: &contact{}})
	}
	view.edges = view.nodes
	c.views.last.Store(view)
	return c.Upstream(next, origins, origins.IsLocal)
}
