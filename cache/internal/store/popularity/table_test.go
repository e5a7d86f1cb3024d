package popularity

import (
	"math/rand/v2"
	"testing"
)

// The table grows with the chunks that are stored, not with those that are requested, and keeps its high counts.
func TestEstimateIsBounded(t *testing.T) {
	e, r := New(1<<40), rand.New(rand.NewPCG(1, 1))
	hot := KeyOf(r.Uint64(), 0, Traits{})
	e.set(hot, maxCount)
	for _, stored := range []int{2000, 5000, 50_000} {
		e.Reserve(stored)
		for range 100_000 {
			e.Count(Request{Key: KeyOf(r.Uint64(), 0, Traits{}), Size: 1 << 20, IsMiss: true})
		}
		if size := len(*e.counts.buckets.Load()) * bucketSize * 8; size > 64*stored {
			t.Errorf("%d bytes for %d chunks", size, stored)
		}
		if got := e.Score(hot); got < maxCount-1 {
			t.Errorf("with %d chunks, the hot one scores %v", stored, got)
		}
	}
}

func TestSlicesShareTheirPopularity(t *testing.T) {
	const popular, rare = 0x12345678_9abcdef0, 0xfedcba98_76543210
	e := New(1 << 40)
	for _, n := range []int{0, 0, 0, 0, 7} {
		e.Count(Request{Key: KeyOf(popular, n, Traits{})})
	}
	e.Count(Request{Key: KeyOf(rare, 7, Traits{})})
	if !e.IsWorthWriting(KeyOf(popular, 7, Traits{}), e.Score(KeyOf(rare, 7, Traits{}))) {
		t.Error("a slice of a popular file does not displace one of a rare file")
	}
}
