package cluster

// This file describes a cluster without gossip or sockets, so that tests can run one on simulated time.

import (
	"context"
	"net"
)

// A Simulation is a fixed set of caching edges, as one of them sees it.
type Simulation struct {
	Self  string
	Edges []string // their names, which are also their addresses
	Dial  func(ctx context.Context, network, addr string) (net.Conn, error)
}
