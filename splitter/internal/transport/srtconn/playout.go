package srtconn

import (
	"bytes"
	"time"
)

const (
	// driftInterval is how often a senderClock may be set back.
	driftInterval = time.Second
	// maxDriftShare is the inverse of the largest drift that it follows, which is 2%. A slow correction keeps a passing
	// queue on the link from showing in the output.
	maxDriftShare = 50
	// maxHeld bounds the bytes that wait for their delivery time.
	maxHeld = 32 << 20
)

// A senderClock maps the sender's timestamps to local time (§4.5.1), and follows its drift (§4.7). It goes by the
// packets with the shortest transit time, so that no timestamp can make a packet wait for longer than the latency.
type senderClock struct {
	start   time.Time // the origin of local time
	latency time.Duration

	offset uint32        // the local time at which a packet is expected, minus its timestamp; both wrap around
	since  time.Time     // of the current driftInterval; zero before the first packet
	least  time.Duration // the smallest lateness since then
}

func (c *senderClock) lateness(timestamp uint32, now time.Time) time.Duration {
	return time.Duration(int32(uint32(now.Sub(c.start).Microseconds())-timestamp-c.offset)) * time.Microsecond
}

// expected returns when a packet that arrives now would have arrived without a loss or a queue.
func (c *senderClock) expected(timestamp uint32, now time.Time) time.Time {
	if c.since.IsZero() {
		return now
	}
	return now.Add(-max(c.lateness(timestamp, now), 0))
}

// observe takes the timestamp of a packet that is newer than all others.
func (c *senderClock) observe(timestamp uint32, now time.Time) {
	lateness := c.lateness(timestamp, now)
	if c.since.IsZero() || lateness < 0 {
		c.shift(lateness)
		lateness = 0
	}
	if c.since.IsZero() {
		c.since = now
	}
	c.least = min(c.least, lateness)
	elapsed := now.Sub(c.since)
	if elapsed < driftInterval {
		return
	}
	step := min(c.least, elapsed/maxDriftShare)
	if c.least > c.latency { // the sender's clock has jumped, or the route has changed
		step = c.least
	}
	c.shift(step)
	c.since, c.least = now, lateness-step
}

func (c *senderClock) shift(d time.Duration) { c.offset += uint32(d.Microseconds()) }

// A playout holds the bytes that have arrived in order, until they are due and have been read.
type playout struct {
	buf      bytes.Buffer
	readable int       // bytes at the start of buf
	held     []release // the rest, in order
}

// A release is the bytes that are due in one tick.
type release struct {
	size int
	due  time.Time
}

// add appends a payload, which is never due before an earlier one.
func (p *playout) add(payload []byte, due time.Time) {
	p.buf.Write(payload)
	if n := len(p.held); n > 0 && !due.After(p.held[n-1].due) {
		p.held[n-1].size += len(payload)
		return
	}
	p.held = append(p.held, release{len(payload), nextTick(due.Add(-1), tickInterval)})
}

// release makes the bytes readable that are due at now, and more if too many are held. It reports whether it has
// released any early.
func (p *playout) release(now time.Time) (isEarly bool) {
	for len(p.held) > 0 {
		if p.held[0].due.After(now) {
			if p.buf.Len()-p.readable <= maxHeld {
				break
			}
			isEarly = true
		}
		p.readable += p.held[0].size
		p.held = p.held[1:]
	}
	return isEarly
}

func (p *playout) releaseAll() { p.readable, p.held = p.buf.Len(), p.held[:0] }

// read returns 0 if nothing is readable.
func (p *playout) read(b []byte) int {
	n := copy(b, p.buf.Next(min(len(b), p.readable)))
	p.readable -= n
	return n
}
