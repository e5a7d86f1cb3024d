package cluster

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weir/proxy"
)

// A membershipView is an immutable snapshot of the cluster, with one Node per ID.
type membershipView struct {
	nodes []Node // sorted by name
	edges []Node // the nodes that may own keys
	names map[ID]string
}

// A membershipCache holds the current membershipView, and the functions to call when it changes.
type membershipCache struct {
	last     atomic.Pointer[membershipView] // nil if it must be rebuilt
	changed  chan struct{}                  // capacity 1; signaled by invalidate
	watchers []func()                       // not modified after Run starts
}

// invalidate discards the cached view. Cluster.mu must be held, so that a stale view cannot be stored afterward.
func (c *membershipCache) invalidate() {
	c.last.Store(nil)
	proxy.Notify(c.changed)
}

// notifyWatchers calls the functions that were registered with OnChange.
func (c *Cluster) notifyWatchers() {
	for _, f := range c.views.watchers {
		func() {
			defer proxy.Recover(c.log, proxy.ScopeCluster, nil)
			f()
		}()
	}
}

// Nodes returns the cluster's nodes sorted by name, including this one and those that have recently left.
func (c *Cluster) Nodes() []Node { return slices.Clone(c.currentView().nodes) }

// currentView returns the cached view, and rebuilds it if necessary.
func (c *Cluster) currentView() *membershipView {
	if v := c.views.last.Load(); v != nil {
		return v
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	v := c.buildView(time.Now())
	c.views.last.Store(v)
	return v
}

// buildView builds a view. Of several instances of a node it takes the newest live one, or else the newest. c.mu must
// be held.
func (c *Cluster) buildView(now time.Time) *membershipView {
	self := Node{
		Identity: c.self.Identity, Gossip: c.transport.advertise, State: c.broadcaster.state.state(),
		Since: c.self.since, Self: true,
	}
	best := map[ID]*member{}
	for _, m := range c.members.all {
		b := best[m.ID]
		if m.ID != c.self.ID && (b == nil || b.left && !m.left || b.left == m.left && m.Epoch > b.Epoch) {
			best[m.ID] = m
		}
	}
	v := &membershipView{nodes: []Node{self}, names: map[ID]string{c.self.ID: c.self.Name}}
	for id, m := range best {
		n := Node{Identity: m.Identity, Gossip: m.gossip, State: Alive, Since: m.since, contact: m.contact}
		if e := c.table.get(id, "", now); m.left {
			n.State, n.Bye = Left, m.graceful
		} else if state := c.stateOf(m, now).state(); state != Alive {
			n.State, n.Since = state, e.received
		}
		v.nodes = append(v.nodes, n)
		v.names[id] = m.Name
	}
	slices.SortFunc(v.nodes, func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	for _, n := range v.nodes {
		if n.Role == Edge && n.State == Alive {
			v.edges = append(v.edges, n)
		}
	}
	return v
}
