package cluster

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weir/proxy"
)

// A view is what follows from members and states: one node per ID.
type membershipView struct {
	nodes []Node // by name
	edges []Node // those that may own a key
	names map[ID]string
}

// views are the last view, and those who are to hear that the next one may differ.
type viewCache struct {
	last     atomic.Pointer[membershipView] // nil when it is to be made anew
	changed  chan struct{}                  // of one: something about nodes
	watchers []func()                       // complete before Run
}

// outdate makes the next look a new one. The caller holds Cluster.mu, so that no view made before
// is stored after.
func (v *viewCache) invalidate() {
	v.last.Store(nil)
	select {
	case v.changed <- struct{}{}:
	default:
	}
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

// Nodes returns the nodes of the cluster by name, this one among them, and those
// that have left lately.
func (c *Cluster) Nodes() []Node { return slices.Clone(c.currentView().nodes) }

// look is the view as of now.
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

// see makes a view. Of several starts of a node it is the last one that lives, or
// the last one. The caller locks.
func (c *Cluster) buildView(now time.Time) *membershipView {
	self := Node{Identity: c.self.Identity, Gossip: c.transport.advertise, State: c.broadcaster.state.state(), Since: c.self.since, Self: true}
	best := map[ID]*member{}
	for _, m := range c.members.all {
		b := best[m.ID]
		if m.ID != c.self.ID && (b == nil || b.left && !m.left || b.left == m.left && m.Epoch > b.Epoch) {
			best[m.ID] = m
		}
	}
	v := &membershipView{nodes: []Node{self}, names: map[ID]string{c.self.ID: c.self.Name}}
	for id, m := range best {
		n := Node{Identity: m.Identity, Gossip: m.gossip, State: Alive, Since: m.since}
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
