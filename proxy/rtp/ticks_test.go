package rtp

import (
	"testing"
	"time"
)

// A year of a fast clock is no more than one of its ticks off.
func TestTicks(t *testing.T) {
	for _, d := range []time.Duration{0, 40 * time.Millisecond, -time.Second / 3, 365*24*time.Hour + time.Second/7} {
		for _, rate := range []int{8000, 44100, 90000} {
			if off := (Duration(Ticks(d, rate), rate) - d).Abs(); off > time.Second/time.Duration(rate)+1 { // a nanosecond is cut off as well
				t.Errorf("%v at %d Hz is %v off", d, rate, off)
			}
		}
	}
}
