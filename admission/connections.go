package admission

import (
	"net/netip"
	"sync"
	"time"

	"weir/admission/addresses"
	"weir/proxy"
)

// A connLimiter limits the number of open connections, in total and per client.
type connLimiter struct {
	exempt *limitExemptAddrs

	mu                     sync.Mutex
	maxTotal, maxPerClient int // 0 means no limit
	open                   int
	byClient               map[netip.Addr]int // open connections per client, without exempt addresses
}

// newConnLimiter returns a connection limiter. all is the limit on the total, and each is the limit per client. Exempt
// addresses count only toward the total.
func newConnLimiter(all, each int, exempt *limitExemptAddrs) *connLimiter {
	return &connLimiter{maxTotal: all, maxPerClient: each, exempt: exempt, byClient: map[netip.Addr]int{}}
}

func (c *connLimiter) configure(all, each int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.maxTotal, c.maxPerClient = all, each
}

// acquire counts a new connection from a, or returns an error if it would exceed a limit. The caller calls leave when
// the connection closes; further calls do nothing.
func (c *connLimiter) acquire(a netip.Addr) (leave func(), err error) {
	client := addresses.Client(a)
	counted, err := c.add(client, a)
	if err != nil {
		return nil, err
	}
	var once sync.Once
	return func() { once.Do(func() { c.remove(client, counted) }) }, nil
}

// add counts a connection, and reports whether it also counts toward its client's limit.
func (c *connLimiter) add(client, a netip.Addr) (counted bool, err error) {
	limited := c.hasClientLimit() && !c.exempt.contains(a) // calls into the cluster, so not under c.mu
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.maxTotal > 0 && c.open >= c.maxTotal {
		return false, refuseWithRetry(proxy.Full, "connection limit reached (-admission.connections)",
			2*time.Second, 10*time.Second)
	}
	if limited {
		n := c.byClient[client]
		if c.maxPerClient > 0 && n >= c.maxPerClient {
			return false, refuseWithRetry(proxy.TooMany,
				"per-client connection limit reached (-admission.client-connections)", 2*time.Second, 10*time.Second)
		}
		c.byClient[client] = n + 1
	}
	c.open++
	return limited, nil
}

// hasClientLimit reports whether a per-client limit is set.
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

// len returns the number of open connections and the number of clients being tracked.
func (c *connLimiter) len() (open, clients int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.open, len(c.byClient)
}
