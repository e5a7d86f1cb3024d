package store

import (
	"math"
	"runtime/debug"
	goruntime "runtime/metrics"
	"sync/atomic"
)

// A MemoryBudget divides the memory of a small machine or container between the RAM tier and the Go heap. The heap
// grows by about 200 bytes per file on disk.
type MemoryBudget struct {
	machine int64 // bytes; 0 if unknown
	ram     *RAM
	heap    func() int64
	yielded atomic.Bool // keep the RAM tier at its minimum, because another process needs the memory
}

// NewMemoryBudget returns a budget for a machine with the given bytes of memory. If machine is 0, only Yield has an
// effect.
func NewMemoryBudget(machine int64, r *RAM) *MemoryBudget {
	return &MemoryBudget{machine: machine, ram: r, heap: goMemory}
}

// minRAM returns the size below which the RAM tier is never shrunk.
func (b *MemoryBudget) minRAM() int64 { return b.ram.limit / 8 }

// headroom returns the bytes reserved for sockets, system stacks and growth between two calls of Balance.
func (b *MemoryBudget) headroom() int64 { return b.machine / 8 }

// SetGCLimit sets the Go memory limit low enough to leave room for the RAM tier at its minimum size. It returns a
// function that removes the limit. It does nothing if a limit is already set, such as by GOMEMLIMIT.
func (b *MemoryBudget) SetGCLimit() (undo func()) {
	if b.machine == 0 || debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return func() {}
	}
	debug.SetMemoryLimit(b.machine - b.headroom() - b.minRAM())
	return func() { debug.SetMemoryLimit(math.MaxInt64) }
}

// Yield permanently shrinks the RAM tier to its minimum.
func (b *MemoryBudget) Yield() {
	b.yielded.Store(true)
	b.Balance()
}

// Balance shrinks or restores the RAM tier so that it fits in the machine together with the current heap.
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

// goMemory returns the bytes that the Go runtime holds from the OS. The RAM tier's mappings are not included.
func goMemory() int64 {
	s := []goruntime.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	goruntime.Read(s)
	return int64(s[0].Value.Uint64() - s[1].Value.Uint64())
}

// Yield lowers the effective limit by n bytes, evicting chunks as needed. Each call replaces the previous n.
func (r *RAM) Yield(n int64) {
	r.yielded.Store(n)
	if over := r.used.Load() + n - r.limit; over > 0 {
		Evict(r.index.shed(over))
	}
}
