package cluster

import (
	"sync/atomic"
	"time"

	"weir/proxy/sys/moment"
)

// A contact holds what this node has measured on its connections to another. The timeouts for that node follow it. A
// nil contact measures nothing.
type contact struct {
	rtt       atomic.Int64 // a time.Duration; 0 before the first sample
	lastMedia moment.Time
}

// observeRoundTrip records an exchange that began at the given time and has just ended. The estimate falls at once and
// rises slowly, because a sample includes any stall of either node.
func (c *contact) observeRoundTrip(began time.Time) {
	if c == nil {
		return
	}
	sample := min(time.Since(began), peerDialTimeout)
	if old := c.roundTrip(); old > 0 && sample > old {
		sample = old + (sample-old)/4
	}
	c.rtt.Store(int64(sample))
}

func (c *contact) roundTrip() time.Duration {
	if c == nil {
		return 0
	}
	return time.Duration(c.rtt.Load())
}

func (c *contact) observeMedia() {
	if c != nil {
		c.lastMedia.Store(time.Now())
	}
}

// silence returns how long the node has sent no media, up to probeDelay.
func (c *contact) silence() time.Duration {
	if c == nil {
		return probeDelay
	}
	return min(time.Since(c.lastMedia.Load()), probeDelay)
}
