package rtp

import (
	"testing"
	"time"
)

func TestClockMapping(t *testing.T) {
	at := time.Unix(1000, 0)
	s := ClockMapping{Rate: 90000, At: at, TS: 1<<32 - 90000}
	for ts, want := range map[uint32]time.Duration{
		1<<32 - 90000: 0, 0: time.Second, 45000: 1500 * ms, 1<<32 - 180000: -time.Second,
	} {
		if got := s.Time(ts).Sub(at); got != want {
			t.Errorf("timestamp %d is after %v, want %v", ts, got, want)
		}
		if got := s.Timestamp(at.Add(want)); got != ts {
			t.Errorf("%v later the timestamp is %d, want %d", want, got, ts)
		}
	}
}

// A new source continues after the elapsed time, but not before the end of the last packet.
func TestSplice(t *testing.T) {
	f := func(after, later time.Duration, ts uint32) {
		t.Helper()
		var tracker TimestampTracker
		var n Rewriter
		n.Begin(7, 0, 0)
		for _, ts := range []uint32{0, 3600, 7200} {
			tracker.Observe(ts)
			n.lastTS = ts
		}
		s := &ClockMapping{Rate: 90000, At: time.Unix(1000, 0), TS: 7200}
		if got := n.Splice(s, &tracker, 500, 77, s.At.Add(after)); got != later || n.MapTimestamp(77) != ts {
			t.Errorf("after %v it stands at %d, %v later, want %d, %v", after, n.MapTimestamp(77), got, ts, later)
		}
	}
	f(time.Second, 0, 97200)
	f(40*ms, 0, 10800)
	f(10*ms, 30*ms, 10800)
	f(-time.Second, 1040*ms, 10800)
}

// A round trip is off by at most one tick, even for a year.
func TestTicks(t *testing.T) {
	for _, d := range []time.Duration{0, 40 * time.Millisecond, -time.Second / 3, 365*24*time.Hour + time.Second/7} {
		for _, rate := range []int{8000, 44100, 90000} {
			// plus 1 ns of truncation
			if off := (Duration(Ticks(d, rate), rate) - d).Abs(); off > time.Second/time.Duration(rate)+1 {
				t.Errorf("%v at %d Hz is %v off", d, rate, off)
			}
		}
	}
}

// The rates with a shortcut give the same results as the others.
func TestDurationOfEachRate(t *testing.T) {
	for _, rate := range []int64{8000, 44100, 48000, 90000} {
		for _, ticks := range []int64{0, 1, -1, 100_001, -100_001, 1<<31 - 1, -1 << 31} {
			if got, want := Duration(ticks, rate), time.Duration(ticks*int64(time.Second)/rate); got != want {
				t.Errorf("%d ticks at %d Hz last %v, want %v", ticks, rate, got, want)
			}
		}
	}
}
