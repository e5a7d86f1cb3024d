package cluster

import (
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// reject counts a rejected message.
func (c *Cluster) reject(reason rejectReason) {
	if n := c.rejections[reason]; n != nil {
		n.Add(1)
	}
}

const errNoKeys proxy.DegradedError = "edges cannot share pulls and fills without a key: set -cluster.key-file"

// cannotShare reports whether this edge is meant to share with others that it has met, but lacks the keys.
func (c *Cluster) cannotShare() bool {
	edges := c.currentView().edges
	return c.lacksKeys && len(edges) > 1 && slices.ContainsFunc(edges, func(n Node) bool { return n.Self })
}

// warnOfMissingKeys returns a function that logs when cannotShare has become true.
func (c *Cluster) warnOfMissingKeys() func() {
	var was bool
	return func() {
		is := c.cannotShare()
		if is && !was {
			c.log.Warn("sharing is limited", zap.String("reason", string(errNoKeys)))
		}
		was = is
	}
}

// Ready implements [proxy.Part]. A node is not ready until a seed responds or the join timeout passes.
func (c *Cluster) Ready() error {
	c.mu.Lock()
	conflict := c.conflict.addr
	c.mu.Unlock()
	switch {
	case conflict.IsValid():
		return proxy.DegradedError(fmt.Sprintf("the node at %v has this node's name, so neither asks the other: give "+
			"one of them another -cluster.name", conflict))
	case c.cannotShare():
		return errNoKeys
	case len(c.opt.Join) == 0 || c.members.alive.Load() > 1:
		return nil
	case hasJustLeft(c.Nodes(), time.Now()):
		return nil
	case c.seeds.joined.Load():
		return proxy.DegradedError("no other cluster node is reachable")
	case c.seeds.timedOut.Load():
		return proxy.DegradedError(errJoining.Error())
	}
	return errJoining
}

// status is the cluster's section of /status.json.
type status struct {
	Name       string                  `json:"name"`
	Address    string                  `json:"address"`
	State      State                   `json:"state"`
	Keys       []string                `json:"keys,omitempty"` // fingerprints
	Nodes      []NodeStatus            `json:"nodes"`
	Unresolved []string                `json:"joins_not_found,omitempty"`
	Records    int                     `json:"records"`
	Bytes      proxy.Bytes             `json:"records_bytes"`
	Queued     int                     `json:"queued"`
	Health     int                     `json:"health_score"` // 0 is best
	Sent       proxy.Bytes             `json:"sent_bytes"`
	Received   proxy.Bytes             `json:"received_bytes"`
	Rejected   map[rejectReason]uint64 `json:"rejected_total"`
	Sharing    *peerFetchStatus        `json:"sharing,omitempty"`
}

// A NodeStatus describes a node in the admin API.
type NodeStatus struct {
	Name     string    `json:"name"`
	Role     Role      `json:"role"`
	State    State     `json:"state"`
	Lost     bool      `json:"lost,omitempty"`
	Since    time.Time `json:"since"`
	Started  time.Time `json:"started"` // by the node's own clock
	Address  string    `json:"address"`
	Modes    []string  `json:"modes,omitempty"`
	Services []string  `json:"services,omitempty"`
	Paths    []string  `json:"paths,omitempty"`
	Weight   int       `json:"weight,omitempty"`
	Capacity int       `json:"capacity,omitempty"`
	Keys     []string  `json:"keys,omitempty"`
	TLS      bool      `json:"peer_tls,omitempty"` // it serves other edges over TLS
}

// Status implements proxy.Part.
func (c *Cluster) Status() any {
	s := status{
		Name: c.self.Name, Address: c.transport.advertise.String(), Queued: c.broadcaster.queued(), Health: c.health(),
		Sent:     proxy.Bytes(c.transport.traffic.udpOut.Load() + c.transport.traffic.tcpOut.Load()),
		Received: proxy.Bytes(c.transport.traffic.udpIn.Load() + c.transport.traffic.tcpIn.Load()),
		Rejected: map[rejectReason]uint64{}, Sharing: c.upstream.status(),
	}
	for reason, n := range c.rejections {
		s.Rejected[reason] = n.Load()
	}
	s.Nodes = c.NodeStatuses()
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	s.State, s.Unresolved = c.broadcaster.state.state(), append([]string{}, c.seeds.unresolved...)
	s.Records, s.Bytes = c.table.countLive(now), proxy.Bytes(c.table.bytes)
	for _, k := range c.keyring.keys {
		id := keyID(k)
		s.Keys = append(s.Keys, hex.EncodeToString(id[:]))
	}
	return s
}

// NodeStatuses describes the nodes that this one knows, including itself.
func (c *Cluster) NodeStatuses() (all []NodeStatus) {
	nodes := c.currentView().nodes
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range nodes {
		all = append(all, c.nodeStatus(&n, now))
	}
	return all
}

func (c *Cluster) nodeStatus(n *Node, now time.Time) NodeStatus {
	s := NodeStatus{
		Name: n.Name, Role: n.Role, State: n.State, Since: n.Since, Started: time.UnixMilli(int64(n.Epoch)),
		Address: n.Gossip.String(), Lost: n.isLost(now),
		Modes: n.Modes, Paths: n.Paths, Weight: n.Weight, Capacity: n.Capacity, TLS: n.has(featureTLS),
	}
	for _, v := range n.Services {
		addr, _ := n.Addr(v.Proto)
		s.Services = append(s.Services, v.Proto+"://"+addr)
	}
	for _, k := range c.keyIDsOf(n.ID, now) {
		s.Keys = append(s.Keys, hex.EncodeToString(k))
	}
	return s
}

// health returns memberlist's awareness score for this node, from 0 (best) to 7.
func (c *Cluster) health() int {
	if list := c.list.Load(); list != nil {
		return list.GetHealthScore()
	}
	return 0
}
