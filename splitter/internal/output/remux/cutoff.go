package remux

import (
	"time"

	"weir/splitter/internal/media/flow"
)

// A Cutoff drops the frames that reached a flow before some time, because another packager may have published them.
type Cutoff struct {
	Flow *flow.Flow
	Time time.Time // zero once a frame has passed

	skew    time.Duration // the flow's highest ClockSkew, which the backlog of a stall lowers while it is read
	hasSkew bool
}

// backlogTimeout is how long after Cutoff.Time a backlog may take. After that, the source counts as having paused.
const backlogTimeout = 4 * time.Second

// Drops reports whether the next frame is too old. So is one with the compressed timestamps of a flow.StartInstant.
func (c *Cutoff) Drops(pts, duration time.Duration) bool {
	if c.Time.IsZero() {
		return false
	}
	skew := c.Flow.ClockSkewAt(pts)
	if c.hasSkew && time.Since(c.Time) < backlogTimeout {
		skew = max(skew, c.skew)
	}
	c.skew, c.hasSkew = skew, true
	arrival := c.Flow.DateOf(pts).Add(-skew)
	if arrival.Before(c.Time) || duration < time.Millisecond {
		return true
	}
	c.Time = time.Time{}
	return false
}
