package service

import (
	"runtime"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

const mib = 1 << 20

func TestGCPercent(t *testing.T) {
	const idle, quiet, active, busy = mib / 20, mib / 3, 15 * mib, 50 * mib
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
		{"tiny and quiet", 3 * mib, mib, quiet, 100},
		{"small and idle", 10 * mib, mib, idle, 30},
		{"small and quiet", 10 * mib, mib, quiet, 60},
		{"much media, and nearly active", 1000 * mib, 20 * mib, 9 * mib, 10},
		{"reused media", 150 * mib, 20 * mib, quiet, 4},
		{"much reused media", 4000 * mib, 20 * mib, quiet, 1},
		{"mostly pointers, and quiet", 900 * mib, 600 * mib, quiet, 16},
	} {
		var p gcPacer
		if got, _ := p.next(heapSizes{live: c.live, scanned: c.scanned, allocated: c.rate}, time.Now()); got != c.want {
			t.Errorf("%s: GOGC = %d, want %d", c.heap, got, c.want)
		}
	}
}

// Garbage is released once after each burst, unless that was small.
func TestReleaseAfterBurst(t *testing.T) {
	var p gcPacer
	heap, now := heapSizes{live: 100 * mib}, time.Now()
	for _, burst := range []uint64{30 * mib, 5 * mib, 30 * mib} {
		heap.allocated += burst
		for second := range 10 {
			now = now.Add(gcPaceInterval)
			_, got := p.next(heap, now)
			if want := second == 3 && burst > 5*mib; got != want {
				t.Errorf("%d s after a burst of %d bytes: release is %t", second, burst, got)
			}
		}
	}
}

// Memory that would soon be needed again is not released, and steady allocation does not add up to a burst.
func TestReleaseMustLast(t *testing.T) {
	for _, c := range []struct {
		load              string
		live, burst, rate uint64
		period, want      int // seconds between bursts, and releases in two minutes
	}{
		{"RTSP viewers arrive", 5 * mib, 6 * mib, mib / 10, 30, 4},
		{"a monitor polls", 5 * mib, 4 * mib, 0, 5, 4},
		{"HLS viewers arrive", 11 * mib, 18 * mib, mib / 2, 30, 0},
		{"publishers arrive", 160 * mib, 200 * mib, mib / 2, 30, 4},
		{"their GOPs vary in size", 160 * mib, 4 * mib, mib, 30, 0},
	} {
		var p gcPacer
		heap, now, got := heapSizes{live: c.live}, time.Now(), 0
		for second := range 120 {
			heap.allocated += c.rate
			if second%c.period == 0 {
				heap.allocated += c.burst
			}
			if _, canRelease := p.next(heap, now.Add(time.Duration(second)*gcPaceInterval)); canRelease {
				got++
			}
		}
		if got != c.want {
			t.Errorf("%s: %d releases, want %d", c.load, got, c.want)
		}
	}
}

func TestEarlyWakeKeepsHeadroom(t *testing.T) {
	var p gcPacer
	heap, now := heapSizes{live: 100 * mib, allocated: mib / 2}, time.Now()
	want, _ := p.next(heap, now)
	heap.allocated += mib / 20
	if got, _ := p.next(heap, now.Add(gcPaceInterval/10)); got != want {
		t.Errorf("GOGC goes from %d to %d at the same rate of allocation", want, got)
	}
}

func TestCollectionWakesQuietPacer(t *testing.T) {
	p, woken := gcPacer{isQuiet: true}, make(chan bool, 1)
	go func() { woken <- p.sleep(t.Context(), time.Hour) }()
	proxytest.WaitFor(t, "the pacer wakes", func() bool { runtime.GC(); return len(woken) > 0 })
	if !<-woken {
		t.Error("the pacer stops")
	}
}
