package rtp

import (
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

func TestStallLimits(t *testing.T) {
	f := func(what string, every []time.Duration, times int, limit, deadLimit time.Duration) {
		t.Helper()
		var p StallDetector
		now := time.Unix(1000, 0)
		for range times {
			for _, d := range every {
				now = now.Add(d)
				p.Observe(now)
			}
		}
		if d, l, g := p.Silence(now.Add(time.Minute)); d != time.Minute || l != limit || g != deadLimit {
			t.Errorf("%s: silent for %v, limit %v, limit if reported dead %v; want %v, %v", what, d,
				l, g, limit, deadLimit)
		}
	}
	f("25 fps", []time.Duration{40 * ms}, 1000, time.Second, 200*ms)
	f("1 fps", []time.Duration{time.Second}, 100, 5*time.Second, 2*time.Second)
	f("bursts", append(make([]time.Duration, 200), 900*ms), 20, 4500*ms, 1800*ms)
	f("slides of several packets", append(make([]time.Duration, 20), 3*time.Second), 2, 15*time.Second, 6*time.Second)
	pause := append(slices.Repeat([]time.Duration{40 * ms}, 250), 800*ms)
	f("a single pause", pause, 1, time.Second, 200*ms)
	f("a pause every 10 s", pause, 2, 4*time.Second, 1600*ms)
	f("one burst teaches no typical gap", make([]time.Duration, 100), 1,
		5*time.Second, time.Second)
}

// The typical gap of a paced source is learned within half a second, but not from a single burst.
func TestStallLimitsOfPacedSource(t *testing.T) {
	f := func(what string, every time.Duration, times int, limit time.Duration) {
		t.Helper()
		p := StallDetector{Paced: true}
		now := time.Unix(1000, 0)
		p.Expect(now)
		for range times {
			p.Observe(now)
			now = now.Add(every)
		}
		if _, l, _ := p.Silence(now); l != limit {
			t.Errorf("%s: silent after %v, want %v", what, l, limit)
		}
	}
	f("25 fps, for half a second", 40*ms, 13, time.Second)
	f("… for a moment", 40*ms, 5, 5*time.Second)
	f("two slides", 2*time.Second, 2, 10*time.Second)
	f("many packets at once", 0, 100, 5*time.Second)
}

func TestStallDetectorReset(t *testing.T) {
	var p StallDetector
	now := time.Unix(1000, 0)
	for range 100 {
		now = now.Add(40 * ms)
		p.Observe(now)
	}
	if d, ok := p.ActiveFor(); !ok || d != 99*40*ms {
		t.Errorf("it plays for %v, %v", d, ok)
	}
	p.Reset()
	if d, _, _ := p.Silence(now.Add(time.Hour)); d != 0 {
		t.Errorf("silent for %v before the first packet", d)
	}
	p.Expect(now)
	if d, ok := p.ActiveFor(); ok || d != 0 {
		t.Errorf("it plays for %v, %v, and has sent nothing", d, ok)
	}
	if d, limit, _ := p.Silence(now.Add(time.Second)); d != time.Second || limit != 5*time.Second {
		t.Errorf("silent for %v, and the first packet may take %v, want 1s and 5s", d, limit)
	}
	p.Observe(now.Add(4 * time.Second))
	if _, limit, _ := p.Silence(now); limit != time.Second {
		t.Errorf("the time until the first packet counts as a pause: limit %v, want 1s", limit)
	}
}

// A long gap decays by half in 30 seconds.
func TestTypicalGapDecays(t *testing.T) {
	var p StallDetector
	now := time.Unix(1000, 0)
	beat := func(after time.Duration) {
		now = now.Add(after)
		p.Observe(now)
	}
	beat(0)
	beat(4 * time.Second)
	for range 30 * 25 {
		beat(40 * ms)
	}
	if _, _, deadLimit := p.Silence(now); deadLimit < 3800*ms || deadLimit > 4200*ms {
		t.Errorf("a pause of 4 s counts for %v after half a minute, want 2 s", deadLimit/deadStallFactor)
	}
}

func TestTolerateGap(t *testing.T) {
	var p StallDetector
	now := time.Unix(1000, 0)
	p.Observe(now)
	p.TolerateGap(6 * time.Second)
	if _, limit, _ := p.Silence(now); limit != 12*time.Second {
		t.Errorf("the next pause may take %v, want twice the one before", limit)
	}
}
