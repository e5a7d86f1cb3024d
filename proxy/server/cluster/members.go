package cluster

import (
	"errors"
	"net/netip"
	"sync/atomic"
	"time"

	"weir/proxy"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
)

const (
	// deadNodeTTL is how long this node keeps trying to reconnect to a failed node, which may only be cut off by a
	// network partition.
	deadNodeTTL = 24 * time.Hour
	// leftNodeTTL is how long a node stays listed after a graceful leave.
	leftNodeTTL = time.Minute
	// maxLeft limits the number of departed nodes that are remembered. The oldest are dropped.
	maxLeft = 256
)

// A member is one instance (run) of another node. It is a copy, because memberlist keeps modifying its own Node values.
type member struct {
	Identity
	gossip         netip.AddrPort
	meta           string
	left           bool
	graceful       bool // it announced its leave
	isCrashLogged  bool
	since          time.Time
	rejoinAttempts int  // since it left
	synced         bool // contacted by syncWithNext
	contact        *contact

	// Used only for a member whose name another member or this node has, too:
	pingsAnswered  int                // consecutive
	state          nodeLifecycleState // its announced state
	conflictLogged bool
}

// A memberTable holds one member for each known process of the other cluster nodes. Cluster.mu guards all fields except
// alive.
type memberTable struct {
	all   map[string]*member // by instance name
	alive atomic.Int64       // includes this node; read by the queues without the lock
}

// recount stores the number of live members, including this node, in m.alive.
func (m *memberTable) recount() {
	n := int64(1)
	for _, one := range m.all {
		if !one.left {
			n++
		}
	}
	m.alive.Store(n)
}

// instancesOf returns the live instances of a node, in no particular order.
func (m *memberTable) instancesOf(id ID) (present []*member) {
	for _, one := range m.all {
		if one.ID == id && !one.left {
			present = append(present, one)
		}
	}
	return present
}

// An eventDelegate receives memberlist's callbacks. They run with memberlist's locks held, and must not call it.
type eventDelegate struct{ c *Cluster }

var (
	_ memberlist.EventDelegate    = eventDelegate{}
	_ memberlist.AliveDelegate    = eventDelegate{}
	_ memberlist.ConflictDelegate = eventDelegate{}
)

var errInvalidNode = errors.New("invalid node metadata, or too many nodes")

// NotifyAlive implements [memberlist.AliveDelegate]. It rejects invalid nodes before memberlist stores them.
func (e eventDelegate) NotifyAlive(n *memberlist.Node) (err error) {
	defer proxy.Recover(e.c.log, proxy.ScopeCluster, func(cause error) { err = cause })
	if n.Name == e.c.self.instance {
		return nil
	}
	e.c.mu.Lock()
	defer e.c.mu.Unlock()
	old := e.c.members.all[n.Name]
	if old != nil && old.meta == string(n.Meta) && old.gossip == addrOf(n) && isCompatible(n) {
		return nil
	}
	i, err := decodeIdentity(n.Meta)
	if err != nil || n.Name != i.instanceName() || !isReachable(addrOf(n).Addr()) || n.Port == 0 || !isCompatible(n) ||
		old == nil && e.c.members.alive.Load() > maxNodes {
		e.c.reject(rejectInvalidNode)
		return errInvalidNode
	}
	return nil
}

// isCompatible reports whether a node's protocol versions overlap with this one's. Once memberlist knows a node with
// incompatible versions, every push/pull exchange in the cluster fails.
func isCompatible(n *memberlist.Node) bool {
	const ours = memberlist.ProtocolVersion2Compatible
	return n.PMin <= ours && n.PMax >= ours && n.PCur >= n.PMin && n.PCur <= n.PMax &&
		n.DMin <= delegateVersion && n.DMax >= delegateVersion && n.DCur >= n.DMin && n.DCur <= n.DMax
}

// NotifyJoin implements memberlist.EventDelegate.
func (e eventDelegate) NotifyJoin(n *memberlist.Node) {
	defer proxy.Recover(e.c.log, proxy.ScopeCluster, nil)
	i, err := decodeIdentity(n.Meta)
	if n.Name == e.c.self.instance || err != nil {
		return
	}
	if e.c.addMember(n, i, time.Now()) {
		e.c.log.Info("node joined", zap.String("node", i.Name), zap.String("role", string(i.Role)),
			zap.Stringer("address", addrOf(n)))
	}
}

// NotifyUpdate implements memberlist.EventDelegate.
func (e eventDelegate) NotifyUpdate(n *memberlist.Node) { e.NotifyJoin(n) }

// NotifyLeave implements [memberlist.EventDelegate]. memberlist does not report whether the node failed or left
// gracefully.
func (e eventDelegate) NotifyLeave(n *memberlist.Node) {
	defer proxy.Recover(e.c.log, proxy.ScopeCluster, nil)
	if m, again := e.c.markLeft(n.Name, time.Now()); m.left {
		e.c.log.Info("node left", zap.String("node", m.Name), zap.Stringer("address", m.gossip),
			zap.Bool("said_so", m.graceful), zap.Bool("is_back", again))
	}
}

// addMember adds or updates a member, and reports whether it is new.
func (c *Cluster) addMember(n *memberlist.Node, i Identity, now time.Time) (fresh bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members.all[n.Name]
	if fresh = m == nil || m.left; fresh {
		m = &member{since: now, contact: new(contact)}
		c.members.all[n.Name] = m
	}
	m.Identity, m.gossip, m.meta = i, addrOf(n), string(n.Meta)
	for name, old := range c.members.all { // stop trying to rejoin its earlier instances
		if old.left && (old.ID == i.ID || old.gossip == m.gossip) {
			c.logCrash(old, now.Sub(old.since), upgradeOverlap)
			delete(c.members.all, name)
		}
	}
	c.views.invalidate() // first, so that the view has the member once Ready has counted it
	c.members.recount()
	return fresh
}

// markLeft records that a member has left the cluster, and returns a copy of it. The member stays in the table for
// reconnection attempts, unless another process of the same node is alive, which again reports.
func (c *Cluster) markLeft(name string, now time.Time) (was member, again bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members.all[name]
	if m == nil || m.left {
		return member{}, false
	}
	m.left, m.since = true, now
	m.graceful = c.stateOf(m, now) == stateLeaving
	successors := c.members.instancesOf(m.ID)
	again = len(successors) > 0
	if again {
		c.logCrash(m, now.Sub(successors[0].since), upgradeOverlap)
		delete(c.members.all, name)
	}
	c.members.recount()
	c.pruneMembers(now)
	c.views.invalidate()
	return *m, again
}

// pruneMembers drops departed members that have expired or exceed maxLeft. c.mu must be held.
func (c *Cluster) pruneMembers(now time.Time) {
	left := 0
	var first string
	for name, m := range c.members.all {
		// A node's announcement of a graceful leave may arrive after memberlist has reported it gone.
		if graceful := m.left && (m.graceful || c.stateOf(m, now) == stateLeaving); graceful != m.graceful {
			m.graceful = graceful
			c.views.invalidate()
		}
		gone := now.Sub(m.since)
		c.logCrash(m, gone, crashAlertDelay)
		switch {
		case !m.left:
		case gone > deadNodeTTL || m.graceful && gone > leftNodeTTL:
			delete(c.members.all, name)
			c.views.invalidate()
		default:
			left++
			if first == "" || m.since.Before(c.members.all[first].since) {
				first = name
			}
		}
	}
	if left > maxLeft {
		delete(c.members.all, first)
	}
}

func addrOf(n *memberlist.Node) netip.AddrPort {
	a, _ := netip.AddrFromSlice(n.Addr)
	return netip.AddrPortFrom(a.Unmap(), n.Port)
}
