package admission

import (
	"net/netip"
	"sync"
	"time"

	"weir/admission/addresses"
	"weir/proxy"
)

// connections counts those that are open, in all and of each client.
type connLimiter struct {
	exempt *exemptAddrs

	mu                     sync.Mutex
	maxTotal, maxPerClient int // 0 for no limit
	open                   int
	byClient               map[netip.Addr]int // clients with any; not the spared ones
}

// newConnections limits connections to all together and to each of one client.
// For the spared there is only the limit of all.
func newConnLimiter(all, each int, exempt *exemptAddrs) *connLimiter {
	return &connLimiter{maxTotal: all, maxPerClient: each, exempt: exempt, byClient: map[netip.Addr]int{}}
}

func (c *connLimiter) configure(all, each int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.maxTotal, c.maxPerClient = all, each
}

// enter counts a connection until leave is called; calling that again does
// nothing.
func (c *connLimiter) acquire(a netip.Addr) (leave func(), err error) {
	client := addresses.Client(a)
	counted, err := c.add(client, a)
	if err != nil {
		return nil, err
	}
	var once sync.Once
	return func() { once.Do(func() { c.remove(client, counted) }) }, nil
}

// add reports whether the connection is counted for its client.
func (c *connLimiter) add(client, a netip.Addr) (counted bool, err error) {
	limited := c.hasClientLimit() && !c.exempt.contains(a) // which asks others
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.maxTotal > 0 && c.open >= c.maxTotal {
		return false, refuseWithRetry(proxy.Full, "too many connections", 2*time.Second, 10*time.Second)
	}
	if limited {
		n := c.byClient[client]
		if c.maxPerClient > 0 && n >= c.maxPerClient {
			return false, refuseWithRetry(proxy.TooMany, "too many connections of this address", 2*time.Second, 10*time.Second)
		}
		c.byClient[client] = n + 1
	}
	c.open++
	return limited, nil
}

// limited reports whether clients have a limit each.
func (c *connLimiter) hasClientLimit() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.maxPerClient > 0
}

func (c *connLimiter) remove(client netip.Addr, counted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open--
	if !counted {
		return
	}
	if c.byClient[client]--; c.byClient[client] == 0 {
		delete(c.byClient, client)
	}
}

// len is how many are open, and how many clients they are counted for.
func (c *connLimiter) len() (open, clients int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.open, len(c.byClient)
}
