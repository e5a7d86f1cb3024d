package remux

import (
	"time"

	"weir/splitter/flow"
)

// A Cutoff drops the frames that reached a flow before some time, because another packager may have published them.
type Cutoff struct {
	Flow *flow.Flow
	Time time.Time // zero once a frame has passed
}

// Drops reports whether the next frame is too old. So is one with the compressed timestamps of a flow.StartInstant.
func (c *Cutoff) Drops(pts, duration time.Duration) bool {
	if c.Time.IsZero() {
		return false
	}
	arrival := c.Flow.DateOf(pts).Add(-c.Flow.ClockSkew(time.Now()))
	if arrival.Before(c.Time) || duration < time.Millisecond {
		return true
	}
	c.Time = time.Time{}
	return false
}
