// Package moment provides an atomic time value based on the monotonic clock. NTP may step the wall clock by hours while
// viewers are connected.
package moment

import (
	"sync/atomic"
	"time"
)

// epoch precedes every stored time, so that an offset of 0 can stand for the zero time.
var epoch = time.Now().Add(-time.Hour)

// A Time is a [time.Time] that can be loaded and stored atomically.
type Time struct {
	sinceStart atomic.Int64 // nanoseconds since epoch; 0 for the zero time
}

// Store sets t to at.
func (t *Time) Store(at time.Time) { t.sinceStart.Store(toOffset(at)) }

// Swap sets t to at, and returns the previous value.
func (t *Time) Swap(at time.Time) (was time.Time) { return fromOffset(t.sinceStart.Swap(toOffset(at))) }

// Load returns the last stored value, or the zero time.
func (t *Time) Load() time.Time { return fromOffset(t.sinceStart.Load()) }

func toOffset(at time.Time) int64 {
	if at.IsZero() {
		return 0
	}
	return int64(at.Sub(epoch))
}

func fromOffset(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return epoch.Add(time.Duration(ns))
}
