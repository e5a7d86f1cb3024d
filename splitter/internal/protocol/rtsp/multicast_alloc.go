package rtsp

import (
	"net/netip"
	"sync"

	"weir/splitter/internal/live"
	"weir/splitter/internal/output/election"
)

// A multicastAddrAllocator assigns multicast addresses to feeds.
type multicastAddrAllocator struct {
	isEnabled bool
	MulticastConfig

	mu        sync.Mutex
	allocated map[netip.Addr]live.StreamKey
}

func newGroupAllocator(cfg *MulticastConfig) *multicastAddrAllocator {
	c := &multicastAddrAllocator{}
	if cfg != nil {
		c.isEnabled, c.MulticastConfig, c.allocated = true, *cfg, map[netip.Addr]live.StreamKey{}
		for _, group := range cfg.Reserved {
			c.allocated[group] = live.StreamKey{}
		}
	}
	return c
}

// allocate returns a multicast address that no other stream in the cluster uses. candidates lists the addresses that
// the other edges have announced. If one of them already has an address for this stream, allocate prefers it.
func (c *multicastAddrAllocator) allocate(
	n live.StreamKey, candidates []election.CandidateAnnouncement,
) (netip.Addr, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := election.ClaimKey(n.ID())
	others := map[netip.Addr]bool{}
	for _, o := range candidates {
		others[o.Group] = others[o.Group] || o.Key != key
	}
	taken := func(a netip.Addr) bool { _, is := c.allocated[a]; return is || others[a] }
	for _, o := range candidates {
		if o.Key == key && c.Groups.Has(o.Group) && !taken(o.Group) {
			c.allocated[o.Group] = n
			return o.Group, true
		}
	}
	a, ok := c.Groups.Choose(n.ID(), taken)
	if ok {
		c.allocated[a] = n
	}
	return a, ok
}

func (c *multicastAddrAllocator) release(a netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.allocated, a)
}
