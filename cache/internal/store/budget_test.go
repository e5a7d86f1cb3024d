package store

import "testing"

// allocatable returns how many bytes can be allocated from the tier at once.
func (r *RAM) allocatable() (sum int64) {
	var all []*Chunk
	for c, _ := r.TryAlloc(100_000, 0, 0); c != nil; c, _ = r.TryAlloc(100_000, 0, 0) {
		all = append(all, c)
		sum += c.weight
	}
	for _, c := range all {
		c.Unpin()
	}
	return sum
}

// The RAM tier shrinks when the heap grows, and grows back when the heap shrinks.
func TestHeapAndRAMShareOneBudget(t *testing.T) {
	t.Parallel()
	r, err := NewRAM(16<<20, 1<<20, "2q")
	if err != nil {
		t.Fatal(err)
	}
	defer r.mem.close()
	f := func(heap, want int64) {
		t.Helper()
		b := &MemoryBudget{machine: 32 << 20, ram: r, heap: func() int64 { return heap }}
		b.Balance()
		if got := r.allocatable(); got < want-r.slack() || got > want+r.slack() {
			t.Errorf("with a heap of %d the RAM tier has room for %d bytes, want %d", heap, got, want)
		}
	}
	f(4<<20, 16<<20)
	f(20<<20, 8<<20)
	f(100<<20, 2<<20) // the minimum is an eighth
	f(4<<20, 16<<20)
}
