package cluster

import (
	"context"
	"fmt"
	"net"

	"weir/proxy/traffic/roster"
)

// RosterNetwork returns the connections for this edge's roster, and announces that it has one. The cluster must have
// keys. Call it once, before Run.
func (c *Cluster) RosterNetwork() roster.Network {
	c.announce(featureRoster)
	return rosterNetwork{c.listen(alpnRoster), c}
}

type rosterNetwork struct {
	net.Listener
	cluster *Cluster
}

// Edges implements roster.Network.
func (r rosterNetwork) Edges() (names []string) {
	for _, n := range r.cluster.currentView().nodes {
		if !n.Self && n.State != Left && n.has(featureRoster) {
			names = append(names, n.Name)
		}
	}
	return names
}

// Dial implements roster.Network.
func (r rosterNetwork) Dial(ctx context.Context, edge string) (net.Conn, error) {
	for _, n := range r.cluster.currentView().nodes {
		if n.Name == edge {
			return r.cluster.dialTLS(ctx, &n, alpnRoster)
		}
	}
	return nil, fmt.Errorf("edge %s is not a member", edge)
}
