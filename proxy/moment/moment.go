// Package moment has times that goroutines share. They go by the clock that nobody sets: a machine
// that gets its time from the network may set the other one by hours while viewers are connected.
package moment

import (
	"sync/atomic"
	"time"
)

// start is before all that is stored, so that none of it is 0.
var epoch = time.Now().Add(-time.Hour)

// A Time is a time.Time that goroutines may load and store at once.
type Time struct {
	sinceStart atomic.Int64 // ns; 0: none
}

// Store sets it.
func (t *Time) Store(at time.Time) { t.sinceStart.Store(toOffset(at)) }

// Swap sets it, and returns what it was.
func (t *Time) Swap(at time.Time) (was time.Time) { return fromOffset(t.sinceStart.Swap(toOffset(at))) }

// Load returns what was stored last; the zero time.Time if nothing was.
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
