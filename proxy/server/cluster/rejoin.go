package cluster

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"

	"weir/proxy"
)

const (
	// maxJoins limits the addresses contacted in one round of join attempts, and maxConcurrentJoins limits how many are
	// contacted at once. An attempt on an unreachable address may take ten seconds.
	maxJoins           = 64
	maxConcurrentJoins = 8
	// After a node fails, each of the next eagerRejoinAttempts rounds of join attempts contacts it. After that, only
	// one round in lazyRejoinEvery does.
	eagerRejoinAttempts, lazyRejoinEvery = 60, 10
	// seedRetriesPerRound is how much more often than that a seed is contacted that has been a member.
	seedRetriesPerRound = 10
	// lookupTimeout limits one DNS lookup.
	lookupTimeout = 3 * time.Second
	// firstJoinTimeout is how long after the start new pulls wait for seeds that do not respond.
	firstJoinTimeout = time.Second
)

var errJoining = errors.New("no node of -cluster.join has responded yet")

// seedJoinState is the outcome of contacting the seed nodes of -cluster.join.
type seedJoinState struct {
	joined     atomic.Bool      // a seed has responded
	isTried    atomic.Bool      // the first round of attempts is over
	timedOut   atomic.Bool      // the join timeout has passed
	unresolved []string         // seeds whose names do not resolve; guarded by Cluster.mu
	addrs      []netip.AddrPort // of the last lookup; likewise
}

// isJoining reports whether this node has just started, and waits for the first response of a seed.
func (c *Cluster) isJoining() bool {
	hasResult := c.seeds.joined.Load() || c.seeds.isTried.Load()
	return len(c.opt.Join) > 0 && !hasResult && time.Since(c.self.since) < firstJoinTimeout
}

// rejoinLoop periodically contacts failed nodes and seed nodes that are not members, until ctx is done. memberlist
// never retries them itself, so a seed that was down at startup, or a node declared dead during a partition, would stay
// disconnected.
func (c *Cluster) rejoinLoop(ctx context.Context, list *memberlist.Memberlist) {
	for {
		c.join(ctx, list, c.missingAddrs(c.resolveSeeds(ctx)))
		c.seeds.isTried.Store(true)
		wait := c.tuning.rejoinInterval
		if time.Since(c.self.since) < leftNodeTTL { // retry faster while other nodes may be starting, too
			wait /= 20
		}
		jitter := time.Duration(rand.Int64N(int64(wait/5)*2+1)) - wait/5
		if !proxy.Sleep(ctx, wait+jitter) {
			return
		}
	}
}

// lostSeedLoop frequently contacts the seeds that have been members and are gone, until ctx is done. A seed may have no
// -cluster.join of its own. After a restart, it then waits only briefly for the cluster before it is ready. A seed that
// has never been a member is left to rejoinLoop, since its address may only lead to one, as a virtual IP does.
func (c *Cluster) lostSeedLoop(ctx context.Context, list *memberlist.Memberlist) {
	var known, lost []netip.AddrPort
	for proxy.Sleep(ctx, c.tuning.rejoinInterval/seedRetriesPerRound) {
		known, lost = c.lostSeeds(known)
		c.join(ctx, list, lost)
	}
}

// lostSeeds returns the seeds that are or have been members, and those of them that are gone. before is the first
// result of the last call, since the member table forgets a node that has left.
func (c *Cluster) lostSeeds(before []netip.AddrPort) (known, lost []netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isLive := map[netip.AddrPort]bool{}
	for _, m := range c.members.all {
		isLive[m.gossip] = isLive[m.gossip] || !m.left
	}
	for _, addr := range c.seeds.addrs {
		if _, ok := isLive[addr]; !ok && !slices.Contains(before, addr) {
			continue
		}
		known = append(known, addr)
		if !isLive[addr] {
			lost = append(lost, addr)
		}
	}
	return known, lost
}

// join makes one round of join attempts.
func (c *Cluster) join(ctx context.Context, list *memberlist.Memberlist, addrs []netip.AddrPort) {
	tokens := make(chan struct{}, maxConcurrentJoins)
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, addr := range addrs {
		select {
		case <-ctx.Done():
			return
		case tokens <- struct{}{}:
		}
		wg.Go(func() {
			c.pushPull(list, addr)
			<-tokens
		})
	}
}

// pushPull exchanges the full state with the node at addr.
func (c *Cluster) pushPull(list *memberlist.Memberlist, addr netip.AddrPort) {
	if _, err := list.Join([]string{addr.String()}); err != nil {
		return // memberlist has logged it at debug level
	}
	if !c.seeds.joined.Swap(true) {
		c.log.Info("joined", zap.Stringer("by", addr))
	}
}

// missingAddrs returns the seeds and failed nodes that are not live members and are due for a join attempt.
func (c *Cluster) missingAddrs(seeds []netip.AddrPort) []netip.AddrPort {
	c.mu.Lock()
	defer c.mu.Unlock()
	present := map[netip.AddrPort]bool{c.transport.advertise: true}
	var gone []netip.AddrPort
	for _, m := range c.members.all {
		if !m.left {
			present[m.gossip] = true
		} else if !m.graceful {
			if m.rejoinAttempts++; m.rejoinAttempts <= eagerRejoinAttempts || m.rejoinAttempts%lazyRejoinEvery == 0 {
				gone = append(gone, m.gossip)
			}
		}
	}
	rand.Shuffle(len(gone), func(i, j int) { gone[i], gone[j] = gone[j], gone[i] })
	var all []netip.AddrPort
	for _, a := range append(seeds, gone...) {
		if !present[a] && len(all) < maxJoins {
			present[a] = true
			all = append(all, a)
		}
	}
	return all
}

// resolveSeeds returns the current addresses of the seeds in -cluster.join.
func (c *Cluster) resolveSeeds(ctx context.Context) (all []netip.AddrPort) {
	for _, s := range c.opt.Join {
		addrs, err := resolve(ctx, s)
		c.recordResolution(s, err)
		all = append(all, addrs...)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seeds.addrs = slices.Clone(all)
	return all
}

// recordResolution records and logs when a seed's name stops resolving, and when it resolves again.
func (c *Cluster) recordResolution(s string, err error) {
	c.mu.Lock()
	hadFailed := slices.Contains(c.seeds.unresolved, s)
	if err == nil {
		c.seeds.unresolved = slices.DeleteFunc(c.seeds.unresolved, func(name string) bool { return name == s })
	} else if !hadFailed {
		c.seeds.unresolved = append(c.seeds.unresolved, s)
	}
	c.mu.Unlock()
	switch {
	case err != nil && !hadFailed:
		c.log.Warn("cannot resolve a -cluster.join name; retrying", zap.String("join", s), zap.Error(err))
	case err == nil && hadFailed:
		c.log.Info("resolved a -cluster.join name", zap.String("join", s))
	}
}

func resolve(ctx context.Context, s string) (all []netip.AddrPort, err error) {
	host, port, err := parseSeed(s)
	if err != nil {
		return nil, err
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(addr.Unmap(), port)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for _, a := range addrs {
		all = append(all, netip.AddrPortFrom(a.Unmap(), port))
	}
	return all, err
}
