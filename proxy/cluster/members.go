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
	// rememberDead is how long a node is looked for that went without a word: it may
	// be on the other side of a broken network.
	deadNodeTTL = 24 * time.Hour
	// rememberLeft is how long one is shown that said goodbye.
	leftNodeTTL = time.Minute
	// maxLeft is how many that have left are remembered, the last ones.
	maxLeft = 256
)

// A member is one start of a node, as memberlist tells of it. Memberlist's own
// nodes are live memory; what is here are copies.
type member struct {
	Identity
	gossip         netip.AddrPort
	meta           string
	left           bool
	graceful       bool // it had said so
	since          time.Time
	rejoinAttempts int  // to reach it since it left
	synced         bool // see anybody

	// Of a namesake of this node only:
	pingsAnswered  int       // in a row
	state          nodeState // how it is
	conflictLogged bool      // operators know of it
}

// members are the starts of all other nodes. The caller locks, but for alive.
type memberTable struct {
	all   map[string]*member // by memberlist's names
	alive atomic.Int64       // nodes, this one included; for the queues, which must not take the lock
}

// count brings alive up to date.
func (m *memberTable) recount() {
	n := int64(1)
	for _, one := range m.all {
		if !one.left {
			n++
		}
	}
	m.alive.Store(n)
}

// of are the starts of a node that are there, in no order.
func (m *memberTable) instancesOf(id ID) (present []*member) {
	for _, one := range m.all {
		if one.ID == id && !one.left {
			present = append(present, one)
		}
	}
	return present
}

// events are memberlist's callbacks. It holds its locks meanwhile, so nothing in
// here may call it.
type eventDelegate struct{ c *Cluster }

var (
	_ memberlist.EventDelegate    = eventDelegate{}
	_ memberlist.AliveDelegate    = eventDelegate{}
	_ memberlist.ConflictDelegate = eventDelegate{}
)

var errInvalidNode = errors.New("does not say who it is, or there are too many")

// NotifyAlive implements memberlist.AliveDelegate: it keeps out who is no node of
// this kind, before memberlist remembers anything of it.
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

// speaks reports whether a node's versions are such that both can talk. Memberlist
// ends each exchange of everybody's once it knows of one with impossible ones.
func isCompatible(n *memberlist.Node) bool {
	const ours = memberlist.ProtocolVersion2Compatible
	return n.PMin <= ours && n.PMax >= ours && n.PCur >= n.PMin && n.PCur <= n.PMax &&
		n.DMin <= delegateVersion && n.DMax >= delegateVersion && n.DCur >= n.DMin && n.DCur <= n.DMax
}

// NotifyJoin implements memberlist.EventDelegate.
func (e eventDelegate) NotifyJoin(n *memberlist.Node) { e.c.onJoin(n) }

// NotifyUpdate implements memberlist.EventDelegate.
func (e eventDelegate) NotifyUpdate(n *memberlist.Node) { e.c.onJoin(n) }

// NotifyLeave implements memberlist.EventDelegate. It does not say whether the node
// died or left.
func (e eventDelegate) NotifyLeave(n *memberlist.Node) { e.c.onLeave(n.Name, time.Now()) }

func (c *Cluster) onJoin(n *memberlist.Node) {
	defer proxy.Recover(c.log, proxy.ScopeCluster, nil)
	i, err := decodeIdentity(n.Meta)
	if n.Name == c.self.instance || err != nil {
		return
	}
	if c.addMember(n, i, time.Now()) {
		c.log.Info("node joined", zap.String("node", i.Name), zap.String("role", string(i.Role)), zap.Stringer("address", addrOf(n)))
	}
}

// enter takes in a member, and reports whether it was not there.
func (c *Cluster) addMember(n *memberlist.Node, i Identity, now time.Time) (fresh bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members.all[n.Name]
	if fresh = m == nil || m.left; fresh {
		m = &member{since: now}
		c.members.all[n.Name] = m
	}
	m.Identity, m.gossip, m.meta = i, addrOf(n), string(n.Meta)
	for name, old := range c.members.all { // what is there again need not be looked for
		if old.left && (old.ID == i.ID || old.gossip == m.gossip) {
			delete(c.members.all, name)
		}
	}
	c.members.recount()
	c.views.invalidate()
	return fresh
}

// leaves marks a member as left.
func (c *Cluster) onLeave(name string, now time.Time) {
	defer proxy.Recover(c.log, proxy.ScopeCluster, nil)
	if m, again := c.markLeft(name, now); m.left {
		c.log.Info("node left", zap.String("node", m.Name), zap.Stringer("address", m.gossip), zap.Bool("said_so", m.graceful), zap.Bool("is_back", again))
	}
}

// exit returns the member that left. It is kept, to be looked for, unless the same
// node is there again.
func (c *Cluster) markLeft(name string, now time.Time) (was member, again bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members.all[name]
	if m == nil || m.left {
		return member{}, false
	}
	m.left, m.since = true, now
	m.graceful = c.stateOf(m, now) == stateLeaving
	if again = len(c.members.instancesOf(m.ID)) > 0; again {
		delete(c.members.all, name)
	}
	c.members.recount()
	c.pruneMembers(now)
	c.views.invalidate()
	return *m, again
}

// forget drops members that left long ago, or too many of them. The caller locks.
func (c *Cluster) pruneMembers(now time.Time) {
	left := 0
	var first string
	for name, m := range c.members.all {
		if graceful := m.left && (m.graceful || c.stateOf(m, now) == stateLeaving); graceful != m.graceful { // its word may come after it has gone
			m.graceful = graceful
			c.views.invalidate()
		}
		switch gone := now.Sub(m.since); {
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
