package cluster

import (
	"go.uber.org/zap"

	"weir/proxy"
)

// Simulate returns the Upstream of one edge of a simulated cluster, in front of next. Only Weir's tests can call it.
func Simulate(s Simulation, next proxy.Upstream) *Upstream {
	c, view := &Cluster{log: zap.NewNop()}, &membershipView{}
	c.self.Name, c.self.ID, c.keyring.keys = s.Self, newID(s.Self), [][]byte{make([]byte, 32)}
	for _, name := range s.Edges {
		id := Identity{Name: name, ID: newID(name), Role: Edge, Modes: []string{"cache"}}
		id.Services = []Service{{"http", name, 80}}
		view.nodes = append(view.nodes, Node{Identity: id, State: Alive, Self: name == s.Self, contact: &contact{}})
	}
	view.edges = view.nodes
	c.views.last.Store(view)
	u := c.Upstream(next).(*Upstream)
	u.http.DialContext = s.Dial
	return u
}
