package service

import (
	"testing"
	"time"
)

const mib = 1 << 20

func TestGCPercent(t *testing.T) {
	const active, busy = 15 * mib, 50 * mib
	for _, c := range []struct {
		heap                string
		live, scanned, rate uint64
		want                int
	}{
		{"not yet collected", 0, 0, active, 100},
		{"small", 12 * mib, 2 * mib, active, 100},
		{"mostly pointers", 900 * mib, 600 * mib, active, 100},
		{"some media", 80 * mib, 4 * mib, active, 25},
		{"media and many viewers", 600 * mib, 60 * mib, active, 20},
		{"nearly all media", 1000 * mib, 20 * mib, active, 10},
		{"tiny and busy", 3 * mib, mib, busy, 500},
		{"small and busy", 10 * mib, mib, busy, 200},
		{"some media, and busy", 80 * mib, 4 * mib, busy, 25},
	} {
		var p gcPacer
		if got := p.next(heapSizes{live: c.live, scanned: c.scanned, allocated: c.rate}, time.Now()); got != c.want {
			t.Errorf("%s: GOGC = %d, want %d", c.heap, got, c.want)
		}
	}
}
