package edge

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"weir/cmd/weir/internal/node/api"
	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/server/admin"
	"weir/proxy/server/cluster"
	"weir/proxy/traffic/roster"
)

// addCluster adds gossip to the node if a cluster is configured.
func (n *Node) addCluster(c *Config, env *proxy.Env) (err error) {
	if c.cluster.Off() {
		return nil
	}
	id := cluster.Identity{Role: cluster.Edge, Modes: c.modeChain()}
	n.Peers, err = cluster.New(cluster.Config{
		Options: *c.cluster, Identity: id, Metrics: env.Metrics, Estate: c.inherited, Log: env.Log,
	})
	if err != nil {
		return err
	}
	env.Peers = n.Peers
	n.Peers.Retain(api.VersionTopic, []byte(c.Version))
	n.unseen.edges = n.handed.Edges
	n.Peers.OnChange(func() { n.unseen.update(n.Peers.Nodes()) })
	n.Parts = append(n.Parts, admin.NamedPart{Name: "cluster", Part: n.Peers})
	if c.cluster.KeyFile != "" {
		n.roster = roster.New(roster.Config{
			Name: n.Peers.Name(), Network: n.Peers.RosterNetwork(), Modes: c.modeChain(), Log: env.Log.Named("roster"),
			Settings:        func() roster.Settings { return n.reloader.sharedSettings.Load().digests() },
			TakesPathTokens: func() bool { return n.admission.TakesPathTokens() }, // it is built later
		})
		n.Parts = append(n.Parts, admin.NamedPart{Name: "roster", Part: n.roster})
		n.alerts.Add(n.roster.Alerts)
	}
	return nil
}

// otherEdges returns the edges with which this one shares pulls and fills.
func (n *Node) otherEdges() proxy.Neighbors {
	if n.peerUpstream == nil {
		return proxy.Neighbors{}
	}
	return proxy.Neighbors{Directory: n.peerUpstream, Edges: n.peerUpstream, Membership: n.peerUpstream}
}

// The first health checks of sources wait for other edges for up to joinDelay, since those may be pulling them.
const (
	joinDelay        = 2500 * time.Millisecond
	joinPollInterval = 100 * time.Millisecond
)

// shareChecks keeps the balancer from checking the sources that another edge or process checks or pulls.
func (n *Node) shareChecks(balancer *origin.Balancer) {
	directory := n.otherEdges().Directory
	var joined sync.Once
	balancer.ShareChecks(directory, func(ctx context.Context, path string) bool {
		if isPulling := n.older.isPulling(ctx, sourceStreamID(path)); isPulling || directory == nil {
			return isPulling
		}
		joined.Do(func() {
			joining, cancel := context.WithTimeout(ctx, joinDelay)
			defer cancel()
			for proxy.Sleep(joining, joinPollInterval) && len(n.Peers.OtherEdges()) == 0 {
			}
			directory.AwaitAnnouncements(ctx)
		})
		return len(directory.Holders(sourceStreamID(path))) > 0
	})
}

// sourceStreamID returns the key under which the splitter claims the stream of a source, which has no query.
func sourceStreamID(path string) string { return path + "?" }

// peerAddrMatcher returns a function that reports whether an address is another edge's, or nil without a cluster.
func (n *Node) peerAddrMatcher() func(netip.Addr) bool {
	if n.Peers == nil {
		return nil
	}
	var known atomic.Pointer[map[netip.Addr]bool]
	refresh := func() {
		all := map[netip.Addr]bool{}
		for _, p := range n.Peers.Nodes() {
			if p.Role != cluster.Edge || p.State == cluster.Left {
				continue
			}
			all[p.Gossip.Addr()] = true
			for _, s := range p.Services {
				if a, err := netip.ParseAddr(s.Host); err == nil {
					all[a] = true
				}
			}
		}
		known.Store(&all)
	}
	refresh()
	n.Peers.OnChange(refresh)
	return func(a netip.Addr) bool { return (*known.Load())[a] }
}

// advertiseListeners announces the node's viewer listeners to the cluster.
func (n *Node) advertiseListeners() error {
	if n.Peers == nil {
		return nil
	}
	var all []cluster.Service
	for _, l := range n.listeners() {
		if s, ok := advertisedService(l.proto, l.addr, n.Peers.Address()); ok {
			all = append(all, s)
		}
	}
	if err := n.Peers.SetServices(all); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	return nil
}

// advertisedService describes a listener for other nodes. ok is false if they cannot reach it, which is the case if it
// listens on loopback while the gossip address is not a loopback address.
func advertisedService(proto string, l net.Addr, gossip netip.Addr) (s cluster.Service, ok bool) {
	tcp, ok := l.(*net.TCPAddr)
	if !ok || tcp == nil {
		return s, false
	}
	s = cluster.Service{Proto: proto, Port: uint16(tcp.Port)}
	at := tcp.AddrPort().Addr().Unmap()
	switch {
	case at.IsUnspecified() || at == gossip:
	case at.IsLoopback() && !gossip.IsLoopback():
		return s, false
	default:
		s.Host = at.WithZone("").String()
	}
	return s, true
}
