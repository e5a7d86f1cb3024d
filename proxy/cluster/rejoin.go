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
	// maxJoins is how many addresses are asked in a round, joinsAtOnce how many of
	// them at once: each may take ten seconds if nobody is there.
	maxJoins           = 64
	maxConcurrentJoins = 8
	// eagerTries is in how many rounds a node is looked for that went without a word,
	// before only every lazyRound-th is for it.
	eagerRejoinAttempts, lazyRejoinEvery = 60, 10
	// lookUp is how long one look-up of a name may take.
	lookupTimeout = 3 * time.Second
)

var errJoining = errors.New("none of -cluster.join has answered yet")

// seeds is what came of asking the nodes of -cluster.join.
type seedState struct {
	joined     atomic.Bool // some seed has answered
	timedOut   atomic.Bool // the patience with them is over
	unresolved []string    // those whose names have no address; Cluster.mu guards it
}

// found notes whether a seed's name has an address, and reports whether that is news.
func (s *seedState) setResolved(name string, ok bool) (changed bool) {
	was := slices.Contains(s.unresolved, name)
	switch {
	case !ok && !was:
		s.unresolved = append(s.unresolved, name)
	case ok && was:
		s.unresolved = slices.DeleteFunc(s.unresolved, func(x string) bool { return x == name })
	default:
		return false
	}
	return true
}

// ready is what a node with seeds says of itself (Ready) while no other node is there.
func (s *seedState) ready() error {
	switch {
	case s.joined.Load():
		return proxy.Degraded("no other node of the cluster is there")
	case s.timedOut.Load():
		return proxy.Degraded("none of -cluster.join has answered yet")
	}
	return errJoining
}

// rejoin asks the seeds, and nodes that went without a word, until ctx is done.
// Memberlist asks nobody twice: neither a seed that was not up at the start, nor the
// other half of a network that was broken for longer than it takes to call a node dead.
func (c *Cluster) rejoinLoop(ctx context.Context, list *memberlist.Memberlist) {
	for {
		c.joinMissing(ctx, list)
		wait := c.tuning.rejoinInterval
		if time.Since(c.self.since) < leftNodeTTL { // others may be starting, too, and know nobody else
			wait /= 20
		}
		jitter := time.Duration(rand.Int64N(int64(wait/5)*2+1)) - wait/5
		if !proxy.Sleep(ctx, wait+jitter) {
			return
		}
	}
}

// join asks all that are missing.
func (c *Cluster) joinMissing(ctx context.Context, list *memberlist.Memberlist) {
	tokens := make(chan struct{}, maxConcurrentJoins)
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, addr := range c.missingAddrs(c.resolveSeeds(ctx)) {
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

// ask exchanges all that is known with a node.
func (c *Cluster) pushPull(list *memberlist.Memberlist, addr netip.AddrPort) {
	if _, err := list.Join([]string{addr.String()}); err != nil {
		return // memberlist has said why, for debugging
	}
	if !c.seeds.joined.Swap(true) {
		c.log.Info("joined", zap.Stringer("by", addr))
	}
}

// missing is which of the seeds, and of the nodes that went without a word, are not
// among those alive.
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

// resolveSeeds returns the addresses of -cluster.join as names resolve now.
func (c *Cluster) resolveSeeds(ctx context.Context) (all []netip.AddrPort) {
	for _, s := range c.opt.Join {
		addrs, err := resolve(ctx, s)
		c.logResolution(s, err)
		all = append(all, addrs...)
	}
	return all
}

// unresolved says once that a seed's name has no address, and once that it is over.
func (c *Cluster) logResolution(s string, err error) {
	c.mu.Lock()
	changed := c.seeds.setResolved(s, err == nil)
	c.mu.Unlock()
	switch {
	case !changed:
	case err != nil:
		c.log.Warn("node to join not found, asking on", zap.String("join", s), zap.Error(err))
	default:
		c.log.Info("node to join found", zap.String("join", s))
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
