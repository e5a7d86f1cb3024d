package rtsp

import (
	"net/netip"
	"sync"

	"weir/splitter/internal/election"
	"weir/splitter/internal/live"
)

// casting is what the multicasts of all feeds share.
type casting struct {
	on bool
	MulticastConfig

	mu    sync.Mutex
	taken map[netip.Addr]live.Key
}

func newCasting(cfg *MulticastConfig) *casting {
	c := &casting{}
	if cfg != nil {
		c.on, c.MulticastConfig, c.taken = true, *cfg, map[netip.Addr]live.Key{}
		for _, group := range cfg.Reserved {
			c.taken[group] = live.Key{}
		}
	}
	return c
}

// take gives a feed a group that no other one has, in the whole cluster: the one that other edges have for it, if there
// are any. told is what they say.
func (c *casting) take(n live.Key, told []election.Candidate) (netip.Addr, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := election.ClaimKey(n.ID())
	others := map[netip.Addr]bool{}
	for _, o := range told {
		others[o.Group] = others[o.Group] || o.Key != key
	}
	taken := func(a netip.Addr) bool { _, is := c.taken[a]; return is || others[a] }
	for _, o := range told {
		if o.Key == key && c.Groups.Has(o.Group) && !taken(o.Group) {
			c.taken[o.Group] = n
			return o.Group, true
		}
	}
	a, ok := c.Groups.Choose(n.ID(), taken)
	if ok {
		c.taken[a] = n
	}
	return a, ok
}

func (c *casting) release(a netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.taken, a)
}
