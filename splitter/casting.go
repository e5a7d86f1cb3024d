package splitter

import (
	"net/netip"
	"sync"

	"weir/splitter/multicast"
)

// casting is what the multicasts of all feeds share.
type casting struct {
	on     bool
	way    multicast.SocketConfig
	groups multicast.GroupRange

	mu    sync.Mutex
	taken map[netip.Addr]name
}

// begin reads the options; without any, nothing is ever sent to a group.
func (c *casting) begin(o Options) (err error) {
	if o.Multicast == "" {
		return nil
	}
	c.on, c.taken = true, map[netip.Addr]name{}
	c.way = multicast.SocketConfig{TTL: o.MulticastTTL, Interface: o.MulticastInterface}
	c.groups, err = multicast.ParseGroups(o.Multicast)
	return err
}

// take gives a feed a group that no other one has, in the whole cluster: the one that other edges have for it, if there
// are any. told is what they say.
func (c *casting) take(n name, told []Candidate) (netip.Addr, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := ClaimKey(n.whole())
	others := map[netip.Addr]bool{}
	for _, o := range told {
		others[o.Group] = others[o.Group] || o.Key != key
	}
	taken := func(a netip.Addr) bool { _, is := c.taken[a]; return is || others[a] }
	for _, o := range told {
		if o.Key == key && c.groups.Has(o.Group) && !taken(o.Group) {
			c.taken[o.Group] = n
			return o.Group, true
		}
	}
	a, ok := c.groups.Choose(n.whole(), taken)
	if ok {
		c.taken[a] = n
	}
	return a, ok
}

// reserve keeps the groups of pushes from viewers.
func (c *casting) reserve(pushes []*push) {
	for _, p := range pushes {
		if c.on {
			c.taken[p.To.Addr()] = name{path: p.Path}
		}
	}
}

func (c *casting) release(a netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.taken, a)
}
