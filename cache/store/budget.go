package store

import (
	"math"
	"runtime/debug"
	goruntime "runtime/metrics"
	"sync/atomic"
)

// A Budget shares the memory of a small machine, or container, between the RAM tier and Go's heap, where
// each file on the disk takes about 200 bytes.
type MemoryBudget struct {
	machine int64 // bytes; 0: not known
	ram     *RAM
	heap    func() int64
	yielded atomic.Bool // the tier keeps the least: another process needs the memory
}

// NewBudget shares a machine's memory, in bytes, between a RAM tier and Go's heap; 0 is a machine of which
// nothing is known, and shares nothing.
func NewMemoryBudget(machine int64, r *RAM) *MemoryBudget {
	return &MemoryBudget{machine: machine, ram: r, heap: goMemory}
}

// least is what the RAM tier keeps however large the heap is.
func (b *MemoryBudget) minRAM() int64 { return b.ram.limit / 8 }

// slack is what neither has: it is for sockets, stacks of the system, and what comes between two looks.
func (b *MemoryBudget) headroom() int64 { return b.machine / 8 }

// Bound has the garbage collector work harder before the heap takes what the RAM tier keeps. It returns
// what undoes that. A limit that somebody has set (GOMEMLIMIT) stays.
func (b *MemoryBudget) SetGCLimit() (undo func()) {
	if b.machine == 0 || debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return func() {}
	}
	debug.SetMemoryLimit(b.machine - b.headroom() - b.minRAM())
	return func() { debug.SetMemoryLimit(math.MaxInt64) }
}

// Yield leaves the RAM tier the least, for good.
func (b *MemoryBudget) Yield() {
	b.yielded.Store(true)
	b.Balance()
}

// Balance takes from the RAM tier what the heap has more than the tier has left it.
func (b *MemoryBudget) Balance() {
	if b.yielded.Load() {
		b.ram.Yield(b.ram.limit - b.minRAM())
		return
	}
	if b.machine == 0 {
		return
	}
	over := b.heap() + b.ram.limit + b.headroom() - b.machine
	b.ram.Yield(min(max(over, 0), b.ram.limit-b.minRAM()))
}

// goMemory is what Go has from the system, in bytes, without blocks of the RAM tier.
func goMemory() int64 {
	s := []goruntime.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	goruntime.Read(s)
	return int64(s[0].Value.Uint64() - s[1].Value.Uint64())
}

// Yield leaves n bytes of the limit to others.
func (r *RAM) Yield(n int64) {
	r.yielded.Store(n)
	if over := r.used.Load() + n - r.limit; over > 0 {
		Evict(r.index.shed(over))
	}
}
