package service

import "testing"

func TestGCPercent(t *testing.T) {
	const MiB = 1 << 20
	for _, c := range []struct {
		heap          string
		live, scanned uint64
		want          int
	}{
		{"not yet collected", 0, 0, 100},
		{"small", 12 * MiB, 2 * MiB, 100},
		{"mostly pointers", 900 * MiB, 600 * MiB, 100},
		{"some media", 80 * MiB, 4 * MiB, 25},
		{"media and many viewers", 600 * MiB, 60 * MiB, 20},
		{"nearly all media", 4000 * MiB, 20 * MiB, 10},
	} {
		if got := gcPercent(c.live, c.scanned); got != c.want {
			t.Errorf("%s: GOGC = %d, want %d", c.heap, got, c.want)
		}
	}
}

// Only a small heap gets more than Go's default headroom.
func TestBusyGCPercent(t *testing.T) {
	for live, want := range map[uint64]int{0: 500, 3 << 20: 500, 10 << 20: 200, 80 << 20: 25} {
		if got := busyGCPercent(live); got != want {
			t.Errorf("%d bytes: GOGC = %d, want %d", live, got, want)
		}
	}
}
