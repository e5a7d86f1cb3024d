package admission

import (
	"net/netip"
	"sync"
	"time"

	"weir/admission/addresses"
	"weir/proxy"
)

// The resident memory of a viewer's connection, and of the rest of a small process, in bytes. TLS includes HTTP/2.
const (
	plainConnMemory = 24 << 10
	tlsConnMemory   = 72 << 10
	baseMemory      = 24 << 20
)

// connLimits are the limits on open connections. 0 means none.
type connLimits struct {
	total, perClient int
	memory           int64 // bytes
	hasReserve       bool  // clients with priority may exceed total and memory by a tenth
}

// connLimits returns the limits of a process with that many file descriptors and bytes of memory. By default they leave
// descriptors for origins, recordings and the admin API.
func (o *Options) connLimits(files int, memory int64) connLimits {
	if o.Connections > 0 {
		return connLimits{total: o.Connections, perClient: o.ClientConnections}
	}
	return connLimits{
		total: files / 5 * 4, perClient: o.ClientConnections, memory: max(memory-baseMemory, memory/4), hasReserve: true,
	}
}

// A connLimiter limits the number of open connections, in total and per client.
type connLimiter struct {
	exempt        *limitExemptAddrs
	hasFreeMemory func() bool // by measurement; may be nil

	mu       sync.Mutex
	limits   connLimits
	open     int
	memory   int64              // of the open connections
	byClient map[netip.Addr]int // open connections per client, without exempt addresses
}

// newConnLimiter returns a connection limiter. Exempt addresses count only toward the total.
func newConnLimiter(limits connLimits, exempt *limitExemptAddrs) *connLimiter {
	return &connLimiter{limits: limits, exempt: exempt, byClient: map[netip.Addr]int{}}
}

func (c *connLimiter) configure(limits connLimits) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limits = limits
}

// maxMemory returns the limit of c.memory. That is an estimate, and idle or HTTP/1 connections take less. The margin
// is small, because the measurement is a second old. c.mu must be held.
func (c *connLimiter) maxMemory() int64 {
	if c.hasFreeMemory != nil && c.hasFreeMemory() {
		return c.limits.memory + c.limits.memory/4
	}
	return c.limits.memory
}

// shortage returns why new viewers are refused, or "". That begins below the limit, so that they still get a response.
func (c *connLimiter) shortage() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.limits.memory > 0 && c.memory >= c.maxMemory()/5*4 {
		return "no memory is left for more connections (-admission.connections)"
	}
	return ""
}

// isFull reports whether a new connection would exceed the total limits. c.mu must be held.
func (c *connLimiter) isFull(hasPriority bool) bool {
	total, memory := c.limits.total, c.maxMemory()
	if hasPriority && c.limits.hasReserve {
		total, memory = total+total/10, memory+memory/10
	}
	return isAtLimit(c.open, total) || memory > 0 && c.memory >= memory
}

// acquire counts a new connection from a, or returns an error if it would exceed a limit. The caller calls leave when
// the connection closes; further calls do nothing.
func (c *connLimiter) acquire(a netip.Addr, memory int64, hasPriority bool) (leave func(), err error) {
	client := addresses.Client(a)
	counted, err := c.add(client, a, memory, hasPriority)
	if err != nil {
		return nil, err
	}
	var once sync.Once
	return func() { once.Do(func() { c.remove(client, memory, counted) }) }, nil
}

// add counts a connection, and reports whether it also counts toward its client's limit.
func (c *connLimiter) add(client, a netip.Addr, memory int64, hasPriority bool) (counted bool, err error) {
	limited := c.hasClientLimit() && !c.exempt.contains(a) // calls into the cluster, so not under c.mu
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isFull(hasPriority) {
		return false, refuseWithRetry(proxy.Full, "connection limit reached (-admission.connections)",
			2*time.Second, 10*time.Second)
	}
	if limited {
		n := c.byClient[client]
		if isAtLimit(n, c.limits.perClient) {
			return false, refuseWithRetry(proxy.TooMany,
				"per-client connection limit reached (-admission.client-connections)", 2*time.Second, 10*time.Second)
		}
		c.byClient[client] = n + 1
	}
	c.open++
	c.memory += memory
	return limited, nil
}

// hasClientLimit reports whether a per-client limit is set.
func (c *connLimiter) hasClientLimit() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.limits.perClient > 0
}

func (c *connLimiter) remove(client netip.Addr, memory int64, counted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open--
	c.memory -= memory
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
