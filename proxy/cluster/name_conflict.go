package cluster

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"time"

	"weir/proxy"

	"github.com/hashicorp/memberlist"
)

// A namesake is a member with this node's name: a former start of this node, or another
// node by mistake. Only of the latter operators are told.

const (
	// namesakeAnswers is how often in a row a namesake has answered when it is taken for
	// another node. A former start that is ending answers for a moment.
	conflictPings = 3
	// namesakeLasts is how long a namesake that does not answer may be there before it is
	// taken for one, too: a former start seems alive for less.
	conflictDelay = time.Minute
)

// A conflict is between this node and another one of its name. Cluster.mu guards it.
type nameConflict struct {
	addr         netip.AddrPort // where the other node is; the zero AddrPort for nowhere
	sameInstance member         // a namesake that memberlist takes for this very start; since is when it said so last
}

// note keeps where another node of this name is, and returns the places of which operators are
// to be told: each node's once.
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

// greetNamesakes asks namesakes for a sign of life until ctx is done. A former start of
// this node seems alive for a while after it was killed. It answers no more, and a new
// start in its place does not answer for it.
func (c *Cluster) conflictLoop(ctx context.Context, list *memberlist.Memberlist) {
	tick := time.NewTicker(c.tuning.tickInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			c.pingSameName(list)
		}
	}
}

// greet asks one that has not answered often enough.
func (c *Cluster) pingSameName(list *memberlist.Memberlist) {
	c.mu.Lock()
	instance, at := "", c.transport.advertise
	for _, m := range c.sameNameMembers() {
		if m.pingsAnswered < conflictPings {
			instance, at = m.instanceName(), m.gossip
		}
	}
	c.mu.Unlock()
	if at != c.transport.advertise { // there is this node now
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

// namesakes are all that are there, in no order. The caller locks.
func (c *Cluster) sameNameMembers() []*member { return c.members.instancesOf(c.self.ID) }

// others are the namesakes that are other nodes. The caller locks.
func (c *Cluster) conflictingMembers(now time.Time) (all []*member) {
	if m := &c.conflict.sameInstance; m.gossip.IsValid() && now.Sub(m.since) < time.Minute {
		all = append(all, m)
	}
	for _, m := range c.sameNameMembers() {
		persists := m.pingsAnswered >= conflictPings || now.Sub(m.since) >= conflictDelay
		if persists && m.state <= stateAlive && c.broadcaster.state == stateAlive { // neither is on its way out
			all = append(all, m)
		}
	}
	return all
}

// NotifyConflict implements memberlist.ConflictDelegate. Two nodes of one name that
// started within the same millisecond are one start for memberlist, at two addresses; it
// says so with each exchange, every half minute.
func (e eventDelegate) NotifyConflict(is, other *memberlist.Node) {
	defer proxy.Recover(e.c.log, proxy.ScopeCluster, nil)
	if is.Name == e.c.self.instance {
		e.c.mu.Lock()
		defer e.c.mu.Unlock()
		e.c.conflict.sameInstance.gossip, e.c.conflict.sameInstance.since = addrOf(other), time.Now()
	}
}

// hearNamesake notes how far a namesake has come on its way out. What it said before may
// be heard later. The caller locks.
func (c *Cluster) updateSameNameState(r record) {
	if r.kind != kindState || len(r.body) < 9 {
		return
	}
	for _, m := range c.members.all {
		if m.ID == r.id && m.Epoch == binary.BigEndian.Uint64(r.body) {
			m.state = max(m.state, nodeState(r.body[8]))
		}
	}
}

// mine judges a record in this node's name: an echo, or one from before it started,
// is nothing. One that looks newer is from a start before the clock was set back,
// and would be in the way of what this node tells: it counts on from there, unless
// somebody else goes by the same name. The caller locks.
func (c *Cluster) receiveOwn(r record, now time.Time) rejectReason {
	c.updateSameNameState(r)
	if c.broadcaster.isEcho(&r) {
		return rejectDuplicate
	}
	if len(c.sameNameMembers()) == 0 {
		c.broadcaster.epoch = r.epoch + 1
		for _, e := range c.table.nodes[c.self.ID] {
			if e.isLive(now) {
				again := e.record
				again.ttl = e.expires.Sub(now)
				c.publish(again, now)
			}
		}
	}
	return rejectOwnName
}
