package store

import (
	"math/bits"
	"os"
)

// minBlock is the smallest block size in bytes: one page, the unit in which memory is returned to the OS. That is 4
// KiB, or 16 or 64 KiB on some arm64 systems.
var minBlock = int64(max(4<<10, os.Getpagesize()))

// A blockAllocator allocates the memory of chunks outside the Go heap. It is safe for concurrent use.
//
// It has one size class per power of two from minBlock up, so it does not fragment. A block uses physical memory only
// for the pages that have been written, and the caller accounts for those. In addition, free blocks of up to 1% of the
// limit, at most 8 MiB, stay resident.
//
// The race detector does not monitor memory outside the heap, so it cannot find races on the contents of blocks.
type blockAllocator struct {
	classes []*sizeClass // classes[i] has blocks of minBlock<<i bytes
}

// newBlockAllocator returns an allocator for limit bytes in blocks of up to largest bytes. Each size class reserves
// address space for twice the limit, so that any mix of sizes fits. Physical memory is committed on first write.
func newBlockAllocator(limit, largest int64) (*blockAllocator, error) {
	m := &blockAllocator{}
	n := classOf(largest) + 1
	for i := range n {
		size := minBlock << i
		c, err := newSizeClass(size, limit/size*2+2, int(warmBytes(limit)/2/(minBlock<<(n-1))))
		if err != nil {
			m.close()
			return nil, err
		}
		m.classes = append(m.classes, c)
	}
	return m, nil
}

// warmBytes returns how much memory free blocks may keep resident, to make the next allocations cheap. The largest size
// class may use half of it. Each smaller class keeps the same number of blocks, at half the size, so the total stays
// below the result.
func warmBytes(limit int64) int64 { return min(limit/100, 8<<20) }

// classOf returns the index of the size class for n bytes.
func classOf(n int64) int { return bits.Len64(uint64((max(n, 1) - 1) / minBlock)) }

// block returns n uninitialized bytes, or nil if the size class is exhausted. The slice's capacity is the block size.
func (m *blockAllocator) block(n int) []byte {
	i := classOf(int64(n))
	if n < 0 || i >= len(m.classes) {
		panic("BUG: a block larger than the largest")
	}
	b := m.classes[i].take()
	if b == nil {
		return nil
	}
	return b[:n]
}

// trim returns the pages after the first len(b) bytes of a block to the OS. A recycled block may still have all its
// pages resident, even if little is written to it.
func (m *blockAllocator) trim(b []byte) { m.classOfBlock(b).trim(b) }

// free releases a block. b may be shorter than block returned it, but must have the same start and capacity.
func (m *blockAllocator) free(b []byte) { m.classOfBlock(b).free(b, false) }

// freeLent is like free, for a block from whose pages a socket may still send. It gets new pages before it is reused.
func (m *blockAllocator) freeLent(b []byte) { m.classOfBlock(b).free(b, true) }

func (m *blockAllocator) classOfBlock(b []byte) *sizeClass {
	i := classOf(int64(cap(b)))
	if i >= len(m.classes) || int64(cap(b)) != minBlock<<i {
		panic("BUG: block is not from this allocator")
	}
	return m.classes[i]
}

// close unmaps all memory. No block may be in use.
func (m *blockAllocator) close() {
	for _, c := range m.classes {
		c.close()
	}
}
