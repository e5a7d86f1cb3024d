package cluster

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"weir/proxy"
)

const (
	// firstRounds is how many times a node that has started exchanges all that is known with
	// another one, twice a second. Gossip sends what is new a few times only, and may miss
	// somebody: one start of five nodes in 60 took until the next exchange, half a minute later.
	startupSyncRounds = 8
	// askers is how many neighbours, about, ask after each node that has gone in a second.
	rejoinFanout = 3
)

// acquaint makes this node and its neighbours know one another soon: in its first seconds by
// exchanges, then by asking after those who have gone, since most are started again. It also
// answers strangers: a node that was started again where a former start seems alive hears from
// those who do not know yet.
func (c *Cluster) syncLoop(ctx context.Context, list *memberlist.Memberlist) {
	rounds := time.NewTicker(c.tuning.rejoinInterval / 20)
	defer rounds.Stop()
	again := time.NewTicker(c.tuning.tickInterval)
	defer again.Stop()
	for n := 0; ; {
		var ask []netip.AddrPort
		select {
		case <-ctx.Done():
			return
		case s := <-c.transport.unknownPackets:
			ask = c.verifiedSender(s)
		case <-rounds.C:
			if c.syncWithNext(ctx, list) {
				n++
			}
			if n >= startupSyncRounds {
				rounds.Stop()
			}
		case <-again.C:
			ask = c.recentlyLeft(time.Now())
		}
		for _, at := range ask {
			c.startSync(ctx, list, at)
		}
	}
}

// call asks a node, once a second at most. Where nobody is it takes longer. It reports whether it does so now.
func (c *Cluster) startSync(ctx context.Context, list *memberlist.Memberlist, at netip.AddrPort) bool {
	return ctx.Err() == nil && c.syncs.start(at, func() {
		c.pushPull(list, at)
		proxy.Sleep(ctx, c.tuning.tickInterval)
	})
}

// calls are the addresses that are being asked, each once at a time.
type syncGroup struct {
	busy    sync.Map
	running sync.WaitGroup
}

// begin has f ask an address. It is false if that is being asked.
func (c *syncGroup) start(at netip.AddrPort, f func()) bool {
	if _, busy := c.busy.LoadOrStore(at, true); busy {
		return false
	}
	c.running.Go(func() {
		defer c.busy.Delete(at)
		f()
	})
	return true
}

func (c *syncGroup) wait() { c.running.Wait() }

// meet calls one of the nodes that are there, each before any comes again: in a small cluster that is everybody. It
// is false if nobody is there, or the one is being asked already: then it is not his turn that has passed.
func (c *Cluster) syncWithNext(ctx context.Context, list *memberlist.Memberlist) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	var one *member
	for _, m := range c.members.all { // in no order
		if !m.left && (one == nil || !m.synced) {
			one = m
		}
	}
	if one == nil || !c.startSync(ctx, list, one.gossip) {
		return false
	}
	one.synced = true
	return true
}

// gone are nodes that have left within the last minute, each drawn by as many neighbours as are
// enough.
func (c *Cluster) recentlyLeft(now time.Time) (all []netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.members.all {
		if m.left && now.Sub(m.since) < leftNodeTTL && rand.N(c.members.alive.Load()) < rejoinFanout && len(all) < maxJoins {
			all = append(all, m.gossip)
		}
	}
	return all
}

// A stranger is a packet from where no node is known to be.
type unknownPacket struct {
	from   netip.AddrPort
	packet []byte
}

// unknown is where a packet comes from, if that is a node of this cluster that is not known.
func (c *Cluster) verifiedSender(s unknownPacket) []netip.AddrPort {
	defer proxy.Recover(c.log, proxy.ScopeCluster, nil)
	if !c.isAuthentic(s.packet) {
		return nil
	}
	return []netip.AddrPort{s.from}
}

// strange reports whether an address is worth a look: no node is known to be there, and this one
// has just started or is alone. Later it knows all, and a node may send from another address
// than it is reached at.
func (c *Cluster) isUnknownAddr(at netip.AddrPort) bool {
	if c.members.alive.Load() > 1 && time.Since(c.self.since) > leftNodeTTL {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.members.all {
		if !m.left && m.gossip == at {
			return false
		}
	}
	return at != c.transport.advertise
}

// ours reports whether a packet has the label and was made with a key of this cluster: anybody
// else could have this node dial where they like.
func (c *Cluster) isAuthentic(packet []byte) bool {
	sealed, label, err := memberlist.RemoveLabelHeaderFromPacket(packet)
	if err != nil || label != c.opt.Label {
		return false
	}
	return c.keyring.canDecrypt(sealed, label)
}
