package store

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/cespare/xxhash/v2"
)

// With 2Q, a hot set survives a scan of 10,000 objects that are requested once. In the mixed case, the hot set is also
// requested during the scan.
func TestIndexScan(t *testing.T) {
	const object = 1 << 20
	f := func(budget int64, share float64, rounds int) {
		t.Helper()
		for _, policy := range []string{"2q", "lru"} {
			for _, mixed := range []bool{false, true} {
				if mixed && policy == "lru" {
					continue // LRU guarantees nothing here
				}
				m := newIndexModel(t, policy, budget, object)
				hot := int(share * float64(budget) / object)
				for range rounds {
					m.hitsOf(scattered, hot, object)
				}
				before := m.hitsOf(scattered, hot, object)
				during := m.scan(hot, object, mixed)
				after := m.hitsOf(scattered, hot, object)
				t.Logf("%s, %d MiB, %.0f %% hot, mixed %v: hits before %.3f, during %.3f, after %.3f",
					policy, budget>>20, share*100, mixed, before, during, after)
				switch {
				case policy == "2q" && (after < before*0.95 || mixed && during < before*0.95):
					t.Errorf("a scan of 2q: hits of the hot set before %v, during %v, after %v", before, during, after)
				case policy == "lru" && !mixed && after > before*0.05:
					t.Errorf("a scan of lru: hits of the hot set before %v, after %v: is this a scan?", before, after)
				}
			}
		}
	}
	f(100<<20, 0.6, 3) // one shard
	f(100<<20, 0.05, 3)
	f(512<<20, 0.6, 3) // eight shards
	f(512<<20, 0.02, promoteTouches*burstTouches)
	f(4<<30, 0.6, 3) // sixteen shards
}

// scattered returns hashed IDs, which spread over the shards unevenly, as real ones do.
func scattered(i int) uint64 { return xxhash.Sum64String(strconv.Itoa(i)) }

// scan accesses 10,000 new items. If mixed is set, it also accesses a hot item after every fourth, and returns the hit
// ratio of those.
func (m *indexModel) scan(hot int, weight int64, mixed bool) float64 {
	hits, requests := 0, 0
	for i := range 10_000 {
		m.access(scattered(1e6+i), weight)
		if mixed && i%4 == 3 {
			if m.access(scattered(requests%hot), weight) {
				hits++
			}
			requests++
		}
	}
	return float64(hits) / float64(max(requests, 1))
}

// BenchmarkTouch measures touch from all CPUs, with as many items as a 512 MiB tier holds.
func BenchmarkTouch(b *testing.B) {
	for _, policy := range []string{"2q", "lru"} {
		for _, shards := range []int64{1, 8} {
			b.Run(fmt.Sprintf("%s/shards=%d", policy, shards), func(b *testing.B) {
				m := newIndexModel(b, policy, shards<<16, 1<<10)
				n := int(shards<<16) / (1 << 10) * 6 / 10
				for range promoteTouches + 1 {
					m.hits(0, n, 1<<10)
				}
				b.ReportAllocs()
				b.RunParallel(func(pb *testing.PB) {
					for id := rand.Uint64N(uint64(n)); pb.Next(); id++ {
						m.x.touch(id % uint64(n))
					}
				})
			})
		}
	}
}
