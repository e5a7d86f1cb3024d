package cluster

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/alert"

	"github.com/hashicorp/memberlist"
)

// A member with this node's name is either a previous instance of this node, or another node that is misconfigured.
// Only the second case is reported as a name conflict. The same holds for two members with one name.

const (
	// conflictPings is how many consecutive pings a member with this node's name must answer before it counts as a name
	// conflict. This node's previous process answers only briefly while it shuts down.
	conflictPings = 3
	// conflictDelay is how long a member with this node's name may stay listed as alive before it counts as a name
	// conflict, even if it answers no pings. This node's previous process would be declared dead sooner.
	conflictDelay = time.Minute
)

// A nameConflict records another node that has this node's name. Cluster.mu guards it.
type nameConflict struct {
	addr         netip.AddrPort // the other node's address; zero if there is no conflict
	sameInstance member         // a node with the same name and epoch; since is its last report
}

// update records the conflicting members, and returns the addresses of those that have not been logged yet.
func (c *nameConflict) update(others []*member) (unlogged []netip.AddrPort) {
	c.addr = netip.AddrPort{}
	for _, m := range others {
		if !c.addr.IsValid() || m.gossip.Compare(c.addr) < 0 {
			c.addr = m.gossip
		}
		if !m.conflictLogged {
			unlogged = append(unlogged, m.gossip)
		}
		m.conflictLogged = true
	}
	return unlogged
}

// conflictLoop pings the members that have this node's name, until ctx is done. The pings tell a real conflict from a
// killed previous instance of this node. That instance stays listed as alive for a while, but pings for it get no
// response, even if a new instance has its address.
func (c *Cluster) conflictLoop(ctx context.Context, list *memberlist.Memberlist) {
	for proxy.Sleep(ctx, c.tuning.tickInterval) {
		c.pingSameName(list)
	}
}

// pingSameName pings one same-name member that has not yet acknowledged conflictPings pings.
func (c *Cluster) pingSameName(list *memberlist.Memberlist) {
	c.mu.Lock()
	instance, at := "", c.transport.advertise
	for _, m := range slices.Concat(c.sameNameMembers(), slices.Concat(c.namesakes()...)) {
		if m.pingsAnswered < conflictPings {
			instance, at = m.instanceName(), m.gossip
		}
	}
	c.mu.Unlock()
	if at != c.transport.advertise { // skip this node's own address
		_, err := list.Ping(instance, net.UDPAddrFromAddrPort(at))
		c.recordPing(instance, err == nil)
	}
}

func (c *Cluster) recordPing(instance string, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members.all[instance]
	switch {
	case m == nil:
	case ok:
		m.pingsAnswered++
	default:
		m.pingsAnswered = 0
	}
}

// sameNameMembers returns the live members that have this node's name. c.mu must be held.
func (c *Cluster) sameNameMembers() []*member { return c.members.instancesOf(c.self.ID) }

// conflictingMembers returns the same-name members that are different nodes. c.mu must be held.
func (c *Cluster) conflictingMembers(now time.Time) (all []*member) {
	if m := &c.conflict.sameInstance; m.gossip.IsValid() && now.Sub(m.since) < time.Minute {
		all = append(all, m)
	}
	for _, m := range c.sameNameMembers() {
		isShuttingDown := m.state > stateAlive || c.broadcaster.state != stateAlive
		if m.persists(m.since, now) && !isShuttingDown {
			all = append(all, m)
		}
	}
	return all
}

// persists reports whether m, whose name has been in use twice since the given time, is more than a dead process.
func (m *member) persists(since, now time.Time) bool {
	return m.pingsAnswered >= conflictPings || now.Sub(since) >= conflictDelay
}

// namesakes returns the groups of live members that share a name other than this node's. c.mu must be held.
func (c *Cluster) namesakes() (groups [][]*member) {
	byID := map[ID][]*member{}
	for _, m := range c.members.all {
		if !m.left && m.ID != c.self.ID && m.state <= stateAlive {
			byID[m.ID] = append(byID[m.ID], m)
		}
	}
	for _, group := range byID {
		if len(group) > 1 {
			groups = append(groups, group)
		}
	}
	return groups
}

// nameAlerts reports each name that several other nodes have. Agents list no alerts, so an edge reports their conflict.
func (c *Cluster) nameAlerts(now time.Time) (all []alert.Alert) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, group := range c.namesakes() {
		newest := slices.MaxFunc(group, func(a, b *member) int { return a.since.Compare(b.since) })
		var addrs []netip.AddrPort
		for _, m := range group {
			if m.persists(newest.since, now) {
				addrs = append(addrs, m.gossip)
			}
		}
		slices.SortFunc(addrs, netip.AddrPort.Compare)
		addrs = slices.Compact(addrs)
		if len(addrs) > 1 {
			all = append(all, alert.Alert{
				Kind: alert.NameConflict, Subject: newest.Name, Since: newest.since, NeedsLog: true,
				Message: fmt.Sprintf("the nodes at %v and %v are both named %s, so only one is used; give each a "+
					"unique -cluster.name", addrs[0], addrs[1], newest.Name),
			})
		}
	}
	return all
}

// NotifyConflict implements [memberlist.ConflictDelegate]. Two nodes with the same name that started in the same
// millisecond look like one instance with two addresses, which memberlist reports at every push/pull exchange.
func (e eventDelegate) NotifyConflict(is, other *memberlist.Node) {
	defer proxy.Recover(e.c.log, proxy.ScopeCluster, nil)
	if is.Name == e.c.self.instance {
		e.c.mu.Lock()
		defer e.c.mu.Unlock()
		e.c.conflict.sameInstance.gossip, e.c.conflict.sameInstance.since = addrOf(other), time.Now()
	}
}

// updateSameNameState records the state that a same-name member has announced. States only advance, because records may
// arrive out of order. c.mu must be held.
func (c *Cluster) updateSameNameState(r gossipRecord) {
	if r.kind != kindState || len(r.body) < 9 {
		return
	}
	for _, m := range c.members.all {
		if m.ID == r.id && m.Epoch == binary.BigEndian.Uint64(r.body) {
			m.state = max(m.state, nodeLifecycleState(r.body[8]))
		}
	}
}

// receiveOwn handles a received gossip record that carries this node's ID. It ignores the record unless it looks newer
// than this node's own, which happens if the clock was set back across a restart. Other nodes would then discard this
// node's messages as old. So this node republishes its records with a higher epoch, unless another member has its name.
// c.mu must be held.
func (c *Cluster) receiveOwn(r gossipRecord, now time.Time) rejectReason {
	c.updateSameNameState(r)
	if c.broadcaster.isEcho(&r) {
		return rejectDuplicate
	}
	if len(c.sameNameMembers()) == 0 {
		c.broadcaster.epoch = r.epoch + 1
		for _, e := range c.table.nodes[c.self.ID] {
			if e.isLive(now) {
				again := e.gossipRecord
				again.ttl = e.expires.Sub(now)
				c.publish(again, now)
			}
		}
	}
	return rejectOwnName
}
