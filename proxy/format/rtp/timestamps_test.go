package rtp

import "testing"

func TestTimestampTracker(t *testing.T) {
	f := func(what string, high, step uint32, stamps ...uint32) {
		t.Helper()
		var p TimestampTracker
		if _, ok := p.Highest(); ok || p.Step() != 1 {
			t.Errorf("%s: known before the first packet", what)
		}
		for _, ts := range stamps {
			p.Observe(ts)
			p.Observe(ts) // a frame spans several packets
		}
		if got, ok := p.Highest(); !ok || got != high || p.Step() != step {
			t.Errorf("%s: %d, by %d; want %d, by %d", what, got, p.Step(), high, step)
		}
	}
	f("one", 7, 1, 7)
	f("audio", 3072, 1024, 0, 1024, 2048, 3072)
	f("audio with loss", 6144, 1024, 0, 1024, 2048, 6144)
	f("B-frames", 5*3600, 3600, 0, 3*3600, 1*3600, 2*3600, 5*3600, 4*3600)
	f("wraparound", 0x700, 0x400, 0xfffffb00, 0xffffff00, 0x300, 0x700)
	f("slower than before", 40000, 9000, 1000, 2000, 3000, 4000, 13000, 22000, 31000, 40000)
	f("a discontinuity", 5_000_000, 3000, 0, 3000, 5_000_000)
	f("a backward discontinuity", 50, 3000, 5_000_000, 5_003_000, 50)
	f("half the range away", 1<<31, 1, 0, 1<<31)
}

func BenchmarkTimestampTracker(b *testing.B) {
	var p TimestampTracker
	for i := range b.N {
		p.Observe(uint32(i/8) * 3600)
	}
}
