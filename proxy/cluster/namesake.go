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
	namesakeAnswers = 3
	// namesakeLasts is how long a namesake that does not answer may be there before it is
	// taken for one, too: a former start seems alive for less.
	namesakeLasts = time.Minute
)

// A conflict is between this node and another one of its name. Cluster.mu guards it.
type conflict struct {
	at        netip.AddrPort // where the other node is; the zero AddrPort for nowhere
	sameStart member         // a namesake that memberlist takes for this very start; since is when it said so last
}

// note keeps where another node of this name is, and returns the places of which operators are
// to be told: each node's once.
func (c *conflict) note(others []*member) (tell []netip.AddrPort) {
	c.at = netip.AddrPort{}
	for _, m := range others {
		if !c.at.IsValid() || m.gossip.Compare(c.at) < 0 {
			c.at = m.gossip
		}
		if !m.told {
			tell = append(tell, m.gossip)
		}
		m.told = true
	}
	return tell
}

// greetNamesakes asks namesakes for a sign of life until ctx is done. A former start of
// this node seems alive for a while after it was killed. It answers no more, and a new
// start in its place does not answer for it.
func (c *Cluster) greetNamesakes(ctx context.Context, list *memberlist.Memberlist) {
	tick := time.NewTicker(c.tuning.tick)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			c.greet(list)
		}
	}
}

// greet asks one that has not answered often enough.
func (c *Cluster) greet(list *memberlist.Memberlist) {
	c.mu.Lock()
	boot, at := "", c.transport.advertise
	for _, m := range c.namesakes() {
		if m.answers < namesakeAnswers {
			boot, at = m.boot(), m.gossip
		}
	}
	c.mu.Unlock()
	if at != c.transport.advertise { // there is this node now
		_, err := list.Ping(boot, net.UDPAddrFromAddrPort(at))
		c.answered(boot, err == nil)
	}
}

func (c *Cluster) answered(boot string, yes bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members.all[boot]
	switch {
	case m == nil:
	case yes:
		m.answers++
	default:
		m.answers = 0
	}
}

// namesakes are all that are there, in no order. The caller locks.
func (c *Cluster) namesakes() []*member { return c.members.of(c.self.ID) }

// others are the namesakes that are other nodes. The caller locks.
func (c *Cluster) others(now time.Time) (all []*member) {
	if m := &c.conflict.sameStart; m.gossip.IsValid() && now.Sub(m.since) < time.Minute {
		all = append(all, m)
	}
	for _, m := range c.namesakes() {
		lasts := m.answers >= namesakeAnswers || now.Sub(m.since) >= namesakeLasts
		if lasts && m.said <= sayAlive && c.voice.state == sayAlive { // neither is on its way out
			all = append(all, m)
		}
	}
	return all
}

// NotifyConflict implements memberlist.ConflictDelegate. Two nodes of one name that
// started within the same millisecond are one start for memberlist, at two addresses; it
// says so with each exchange, every half minute.
func (e events) NotifyConflict(is, other *memberlist.Node) {
	defer proxy.Recover(e.c.log, proxy.ScopeCluster, nil)
	if is.Name == e.c.self.start {
		e.c.mu.Lock()
		defer e.c.mu.Unlock()
		e.c.conflict.sameStart.gossip, e.c.conflict.sameStart.since = addrOf(other), time.Now()
	}
}

// hearNamesake notes how far a namesake has come on its way out. What it said before may
// be heard later. The caller locks.
func (c *Cluster) hearNamesake(r record) {
	if r.kind != kindState || len(r.body) < 9 {
		return
	}
	for _, m := range c.members.all {
		if m.ID == r.id && m.Epoch == binary.BigEndian.Uint64(r.body) {
			m.said = max(m.said, said(r.body[8]))
		}
	}
}

// mine judges a record in this node's name: an echo, or one from before it started,
// is nothing. One that looks newer is from a start before the clock was set back,
// and would be in the way of what this node tells: it counts on from there, unless
// somebody else goes by the same name. The caller locks.
func (c *Cluster) mine(r record, now time.Time) reason {
	c.hearNamesake(r)
	if c.voice.past(&r) {
		return known
	}
	if len(c.namesakes()) == 0 {
		c.voice.epoch = r.epoch + 1
		for _, e := range c.table.nodes[c.self.ID] {
			if e.live(now) {
				again := e.record
				again.ttl = e.expires.Sub(now)
				c.tell(again, now)
			}
		}
	}
	return forged
}
