package store

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// The ghost queue behaves like a plain FIFO list, however often IDs are removed and added again.
func TestGhosts(t *testing.T) {
	g := newGhostQueue()
	var want []uint64
	r := rand.New(rand.NewPCG(1, 2))
	for range 100_000 {
		id := r.Uint64N(300)
		i := slices.Index(want, id)
		if got := g.take(id); got != (i >= 0) {
			t.Fatalf("take(%d) = %v, want %v", id, got, i >= 0)
		}
		if i >= 0 {
			want = slices.Delete(want, i, i+1)
			continue
		}
		g.add(id, 1)
		want = append(want, id)
		g.shrink(100)
		want = want[max(0, len(want)-100):]
		if g.weight != int64(len(want)) || len(g.queue) > 2*len(want)+65 {
			t.Fatalf("%d ghosts in a queue of %d, want %d", g.weight, len(g.queue), len(want))
		}
	}
}
