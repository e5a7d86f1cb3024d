package publish

import (
	"testing"
	"time"
)

// Streams are checked at common times, but never after a stall, and then exactly at it.
func TestChecksShareWakeups(t *testing.T) {
	start, wakeups := time.Unix(1000, 0), map[time.Time]bool{}
	for i := range 1000 {
		now := start.Add(time.Duration(i) * time.Millisecond)
		d := delivery{stallsAt: now.Add(minStall - 20*time.Millisecond)}
		now = now.Add(d.untilCheck(now))
		wakeups[now] = true
		if d.isDelivering(now) {
			now = now.Add(d.untilCheck(now))
		}
		if !now.Equal(d.stallsAt) {
			t.Fatalf("stream %d is checked %v after its stall", i, now.Sub(d.stallsAt))
		}
	}
	if len(wakeups) > 11 {
		t.Errorf("%d wakeups in a second", len(wakeups))
	}
}
