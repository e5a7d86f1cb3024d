package live

import (
	"sync"
	"time"
)

const (
	// A connection is steady once it has delivered for steadyAfter without a gap of steadyGap.
	steadyAfter, steadyGap = 15 * time.Second, time.Second
	// minStop is how late a heartbeat must be to show that the process was stopped.
	minStop = time.Second
)

// A Cadence measures how evenly one connection to a continuous source delivers. Its clock stands still while the
// process is stopped, as by SIGSTOP or the pause of a virtual machine, since the source has not paused then. The zero
// value is ready to use. It is safe for concurrent use.
type Cadence struct {
	mu      sync.Mutex
	due     time.Time     // of the next heartbeat; zero if none is expected
	stopped time.Duration // in total

	last         time.Time // the latest packet, by the clock of Now
	runStart     time.Time // the end of the latest gap, plus the time that was paced since
	longestPause time.Duration
	longestRun   time.Duration
	hasReplayed  bool
}

// Heartbeat records that the process runs, and that the caller will call again at the given time. The zero time ends
// the heartbeats.
func (c *Cadence) Heartbeat(next time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock()
	c.due = next
}

// clock is Now with c.mu held. Whichever goroutine runs first after a stop finds the heartbeat overdue.
func (c *Cadence) clock() time.Time {
	now := time.Now()
	if late := now.Sub(c.due); !c.due.IsZero() && late > minStop {
		c.stopped += late
		c.due = now
	}
	return now.Add(-c.stopped)
}

// Now returns the time of a clock that stands still while the process is stopped.
func (c *Cadence) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clock()
}

// NotePacket records the arrival of a packet.
func (c *Cadence) NotePacket() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.clock()
	gap := now.Sub(c.last)
	if gap >= steadyGap {
		c.runStart = now
	}
	if gap > BurstGap && !c.last.IsZero() {
		c.longestPause = max(c.longestPause, gap)
	}
	c.last = now
	c.longestRun = max(c.longestRun, now.Sub(c.runStart))
}

// NotePaced records that Weir itself has timed the packets for d, which therefore says nothing about the source. It
// must precede the NotePacket that ends d.
func (c *Cadence) NotePaced(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.runStart = c.runStart.Add(d)
}

// NoteReplay records that the connection has repeated media of the previous one.
func (c *Cadence) NoteReplay() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hasReplayed = true
}

// A CadenceStatus is what a Cadence has found so far.
type CadenceStatus struct {
	Silence      time.Duration // since the latest packet; centuries before the first
	LongestPause time.Duration // 0 unless one has exceeded BurstGap
	IsSteady     bool          // it has been at some time
	IsOneBurst   bool          // all packets have arrived at once, and a pause has followed
	HasReplayed  bool
}

// Status returns what c has found so far.
func (c *Cadence) Status() CadenceStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	silence := c.clock().Sub(c.last)
	isPausing := !c.last.IsZero() && silence > 2*steadyGap
	return CadenceStatus{
		Silence: silence, LongestPause: c.longestPause, HasReplayed: c.hasReplayed,
		IsSteady: c.longestRun >= steadyAfter, IsOneBurst: isPausing && c.longestRun < steadyGap,
	}
}
