//go:build !race

// These simulations run on one goroutine, and take minutes under the race detector.

package store

import (
	"flag"
	"slices"
	"testing"

	"weir/cache/internal/store/popularity"
	"weir/proxy/proxytest/audience"
)

var seeds = flag.Uint64("seeds", 1, "audiences per model in TestPopularityBeatsLRU")

// A replayTier runs the estimate and the index of a tier without any data.
type replayTier struct {
	*sampledIndex[diskFileRef]
	isDisk bool
}

func newReplayTier(capacity int64, isDisk bool) replayTier {
	return replayTier{newSampledIndex[diskFileRef](popularity.New(capacity), capacity), isDisk}
}

// request reports whether a segment is a miss.
func (x replayTier) request(title, segment int, size int64) (isMiss bool) {
	id := scattered(title<<16 + segment)
	key := popularity.KeyOf(id, 0, popularity.Traits{Title: scattered(-1 - title)})
	_, isHit := x.places[id]
	x.estimate.Count(popularity.Request{Key: key, Size: int(size), IsMiss: !isHit})
	if isHit {
		return false
	}
	isFullDisk := x.isDisk && x.used+size > x.budget
	if !isFullDisk || x.estimate.IsWorthWriting(key, x.victimRank()) {
		x.add(id, size, diskFileRef{key: key})
	}
	return true
}

// misses requests the first n segments of a title, of one KiB each.
func (x replayTier) misses(title, n int) (misses int) {
	for segment := range n {
		if x.request(title, segment, 1<<10) {
			misses++
		}
	}
	return misses
}

func TestPopularityBeatsLRU(t *testing.T) {
	t.Parallel()
	f := func(skew float64, churn int, capacity int64, limit float64) {
		t.Helper()
		for seed := range *seeds {
			trace := audience.Model{
				Seed: seed + uint64(churn), Titles: 200, Segment: 100_000, Sessions: 1500, Viewers: 50, Skew: skew,
				Churn: churn,
			}.Trace()
			lru := trace.MissedByLRU(capacity)
			var ratios []float64
			var writes uint32
			for _, isDisk := range []bool{false, true} {
				x := newReplayTier(capacity, isDisk)
				missed := trace.Missed(func(q audience.Request) bool {
					return q.Segment != audience.Playlist &&
						x.request(3*q.Title+q.Rendition, q.Segment, trace.Size(q.Object))
				})
				ratios = append(ratios, float64(missed)/float64(lru))
				writes = x.added
			}
			t.Logf("skew %v, churn %d, %d MiB: RAM and disk miss %.3f of LRU; %d writes for %d requests",
				skew, churn, capacity>>20, ratios, writes, len(trace.WarmUp)+len(trace.Measured))
			if slices.Max(ratios) > limit {
				t.Errorf("want at most %v", limit)
			}
		}
	}
	f(1, 150, 256<<20, 0.92)
	f(1, 0, 256<<20, 0.92)
	f(1, 30, 256<<20, 1)
	f(1, 5, 256<<20, 1)
	f(0, 0, 256<<20, 1)
	f(0.6, 50, 256<<20, 1)
	f(1.4, 20, 256<<20, 1)
	f(2, 100, 256<<20, 1)
	f(1, 100, 32<<20, 1)
	f(1, 40, 1<<30, 1)
}

func TestPopularTitleSurvivesScan(t *testing.T) {
	for _, isDisk := range []bool{false, true} {
		x := newReplayTier(100<<10, isDisk)
		for range 3 {
			x.misses(1, 60)
		}
		x.misses(2, 10_000)
		if n := x.misses(1, 60); n > 0 {
			t.Errorf("disk %v: %d misses after the scan", isDisk, n)
		}
	}
}

// Each title nearly fills the tier, and loses all its viewers to the next.
func TestFormerHitGivesWay(t *testing.T) {
	for _, isDisk := range []bool{false, true} {
		x := newReplayTier(100<<10, isDisk)
		for title := range 5 {
			misses := 0
			for range 50 {
				misses += x.misses(title, 80)
			}
			if misses > 3*80 {
				t.Errorf("disk %v: title %d had %d misses for 80 segments", isDisk, title, misses)
			}
		}
	}
}
