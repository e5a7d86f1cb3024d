//go:build !386 && !arm && !mips && !mipsle

package store

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"weir/proxy"
)

// A sizeClass allocates blocks of one size as slots of one MAP_NORESERVE mapping.
//
// Most of a block's cost is the kernel zeroing and mapping its pages. Allocating, writing and freeing 1 MiB took 520
// µs. With MADV_POPULATE_WRITE it took 430 to 460 µs, so that is used where all pages are certain to be written.
// Reusing the previous block's pages took 28 µs (virtual EPYC, Linux 6.18), so a few free slots are kept warm. Huge
// pages would take 80 µs, but commit 2 MiB where 4 KiB are needed.
//
// The smallest blocks are the most numerous, and are populated in batches, at 13 µs each instead of 18.
type sizeClass struct {
	size    int
	slots   int
	mapping []byte
	base    uintptr

	mu    sync.Mutex
	inUse []bool   // per slot that was ever allocated; later slots are untouched
	clean []uint32 // free slots whose pages have been released
}

// canLendPages is true, because a discarded page keeps its content for as long as the kernel refers to it.
const canLendPages = true

func newSizeClass(size, slots int64) (*sizeClass, error) {
	if slots > math.MaxUint32 || slots > math.MaxInt64/size {
		return nil,
			fmt.Errorf("reserve address space for %d blocks of %s: exceeds the address space; reduce -cache.memory",
				slots, proxy.Bytes(size))
	}
	b, err := unix.Mmap(-1, 0, int(slots*size), unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("reserve %d MiB of address space for blocks of %s: %w; raise the limit (ulimit -v, "+
			"systemd's LimitAS), set vm.overcommit_memory to 0 or 1, or reduce -cache.memory",
			slots*size>>20, proxy.Bytes(size), err)
	}
	unix.Madvise(b, unix.MADV_NOHUGEPAGE) // fails harmlessly on kernels without huge pages
	return &sizeClass{size: int(size), slots: int(slots),
		mapping: b, base: uintptr(unsafe.Pointer(unsafe.SliceData(b)))}, nil
}

// populateBatch is how many of the smallest blocks are faulted in at once.
const populateBatch = 8

// take allocates a whole block. It returns nil if all slots are in use.
func (c *sizeClass) take() []byte {
	slot, fresh, ok := c.takeSlot()
	if !ok {
		return nil
	}
	from, to := slot*c.size, (slot+1)*c.size
	if fresh && slot%populateBatch == 0 && c.size == int(minBlock) {
		populate(c.mapping[from:min(from+populateBatch*c.size, len(c.mapping))])
	}
	return c.mapping[from:to:to]
}

// takeSlot allocates a slot of the mapping. It prefers a freed slot whose page tables still exist (clean) to one that
// was never used (fresh).
func (c *sizeClass) takeSlot() (n int, fresh, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	slot := uint32(len(c.inUse))
	switch {
	case len(c.clean) > 0:
		slot, c.clean = pop(c.clean)
	case len(c.inUse) < c.slots:
		c.inUse, fresh = append(c.inUse, false), true
	default:
		return 0, false, false
	}
	c.inUse[slot] = true
	return int(slot), fresh, true
}

func pop(s []uint32) (uint32, []uint32) { return s[len(s)-1], s[:len(s)-1] }

func (c *sizeClass) trim(b []byte) {
	c.mustBeInUse(b)
	page := int(minBlock)
	if from := (len(b) + page - 1) / page * page; from < cap(b) {
		discard(b[from:cap(b)]) //nolint:errcheck // the pages stay resident
	}
}

// setInUse marks a block as free, or a warm one as allocated again.
func (c *sizeClass) setInUse(b []byte, inUse bool) {
	c.mu.Lock()
	defer c.mu.Unlock() // slotOf may panic
	c.inUse[c.slotOf(b, !inUse)] = inUse
}

// recycle returns the pages of a free block to the OS, and lets take allocate it again.
func (c *sizeClass) recycle(b []byte, isLent bool) {
	// This takes 70 µs per MiB, so it runs without the lock.
	if discard(b[:cap(b)]) != nil && isLent {
		return // the slot still has the lent pages, and must stay unused
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clean = append(c.clean, c.slotOf(b, false))
}

func (c *sizeClass) mustBeInUse(b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slotOf(b, true)
}

// slotOf returns the slot of a block. It panics for any other slice, and for a free block that must be in use.
func (c *sizeClass) slotOf(b []byte, mustBeInUse bool) uint32 {
	offset := uintptr(unsafe.Pointer(unsafe.SliceData(b))) - c.base // wraps to a huge value below base
	slot := offset / uintptr(c.size)
	if slot >= uintptr(len(c.inUse)) || offset%uintptr(c.size) != 0 {
		panic("BUG: block is not from this allocator")
	}
	if mustBeInUse && !c.inUse[slot] {
		panic("BUG: block is already free")
	}
	return uint32(slot)
}

// populate faults in the pages of b at once. Older kernels fault each page in on first use. The call blocks no longer
// than those faults would, so like them it does not involve the scheduler.
func populate(b []byte) {
	unix.RawSyscall(unix.SYS_MADVISE, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)),
		unix.MADV_POPULATE_WRITE)
}

// discard returns pages to the OS; they then read as zeros. It fails only under mlockall, where nothing can be returned
// anyway.
func discard(b []byte) error { return unix.Madvise(b, unix.MADV_DONTNEED) }

// close unmaps the size class. It panics if a block is in use, because a reader would fault or see another mapping.
func (c *sizeClass) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(c.inUse, true) {
		panic("BUG: memory closed while a block is in use")
	}
	unix.Munmap(c.mapping) // cannot fail for a whole mapping
	c.mapping, c.inUse, c.clean, c.slots = nil, nil, nil, 0
}

func (c *sizeClass) ping() { ping(&c.mu) }
