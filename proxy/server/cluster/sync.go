package cluster

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"weir/proxy"
)

const (
	// startupSyncRounds is the number of full state exchanges (push/pull) that a node makes after it starts, two per
	// second. Gossip alone may miss a node: without these exchanges, a five-node cluster took 30 s to converge in one
	// of 60 starts.
	startupSyncRounds = 8
	// rejoinFanout is about how many nodes per second try to contact each node that has recently left.
	rejoinFanout = 3
)

// syncLoop speeds up membership convergence with extra push/pull exchanges. Just after startup, it contacts other
// members. It also contacts nodes that have recently left, because most of them are restarting. And it contacts unknown
// senders of packets, because a restarted node receives the packets meant for its previous instance.
func (c *Cluster) syncLoop(ctx context.Context, list *memberlist.Memberlist) {
	rounds := time.NewTicker(c.tuning.rejoinInterval / 20)
	defer rounds.Stop()
	again := time.NewTicker(c.tuning.tickInterval)
	defer again.Stop()
	for n := 0; ; {
		var targets []netip.AddrPort
		select {
		case <-ctx.Done():
			return
		case s := <-c.transport.unknownPackets:
			if c.isAuthentic(s.packet) {
				targets = append(targets, s.from)
			}
		case <-rounds.C:
			if c.syncWithNext(ctx, list) {
				n++
			}
			if n >= startupSyncRounds {
				rounds.Stop()
			}
		case <-again.C:
			targets = c.recentlyLeft(time.Now())
		}
		for _, at := range targets {
			c.startSync(ctx, list, at)
		}
	}
}

// antiEntropyLoop regularly exchanges the full state with a random member, which repairs what gossip has lost. The
// state grows with the cluster, and so does the interval. With memberlist's own schedule, each node's traffic would.
func (c *Cluster) antiEntropyLoop(ctx context.Context, list *memberlist.Memberlist) {
	for {
		interval := c.tuning.pushPullInterval * time.Duration(max(10, c.members.alive.Load())) / 10
		if !proxy.Sleep(ctx, interval/2+rand.N(interval)) {
			return
		}
		others := slices.DeleteFunc(c.Nodes(), func(n Node) bool { return n.Self || n.State == Left })
		if len(others) > 0 {
			c.startSync(ctx, list, others[rand.N(len(others))].Gossip)
		}
	}
}

// startSync starts a full state exchange (push/pull) in the background with the node at the given address, and reports
// whether it did. It starts at most one per address and tickInterval.
func (c *Cluster) startSync(ctx context.Context, list *memberlist.Memberlist, at netip.AddrPort) bool {
	return ctx.Err() == nil && c.syncs.start(at, func() {
		c.pushPull(list, at)
		proxy.Sleep(ctx, c.tuning.tickInterval)
	})
}

// An inFlightSyncs tracks the running state exchanges with other nodes, and allows only one per address at a time.
type inFlightSyncs struct {
	busy    sync.Map
	running sync.WaitGroup
}

// start runs f on a new goroutine, unless one is already running for the address. It reports whether it did.
func (s *inFlightSyncs) start(at netip.AddrPort, f func()) bool {
	if _, busy := s.busy.LoadOrStore(at, true); busy {
		return false
	}
	s.running.Go(func() {
		defer s.busy.Delete(at)
		f()
	})
	return true
}

func (s *inFlightSyncs) wait() { s.running.Wait() }

// syncWithNext starts a state exchange with one live member. It prefers members that it has not contacted yet, so that
// it reaches all of a small cluster. It returns false if there is no live member, or if an exchange with the chosen one
// is already running.
func (c *Cluster) syncWithNext(ctx context.Context, list *memberlist.Memberlist) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	var one *member
	for _, m := range c.members.all { // in random order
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

// recentlyLeft returns a random sample of the nodes that left within the last minute. The sample is sized so that,
// across the cluster, about rejoinFanout members pick each of these nodes.
func (c *Cluster) recentlyLeft(now time.Time) (all []netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.members.all {
		if m.left && now.Sub(m.since) < leftNodeTTL && rand.N(c.members.alive.Load()) < rejoinFanout &&
			len(all) < maxJoins {
			all = append(all, m.gossip)
		}
	}
	return all
}

// A nonMemberPacket is a datagram from an address that belongs to no known member.
type nonMemberPacket struct {
	from   netip.AddrPort
	packet []byte
}

// isUnknownAddr reports whether no live member has the given address. It always returns false once this node has run
// for a minute and has peers. By then all members are known, and a member may send from an address other than the one
// it advertises.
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

// isAuthentic reports whether a packet has the cluster's label and decrypts with one of its keys. Without this check,
// anyone could make this node dial any address.
func (c *Cluster) isAuthentic(packet []byte) bool {
	defer proxy.Recover(c.log, proxy.ScopeCluster, nil)
	sealed, label, err := memberlist.RemoveLabelHeaderFromPacket(packet)
	if err != nil || label != c.opt.Label {
		return false
	}
	return c.keyring.canDecrypt(sealed, label)
}
