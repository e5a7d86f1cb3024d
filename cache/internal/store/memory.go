package store

import (
	"math/bits"
	"os"
	"slices"
	"sync"
)

// minBlock is the smallest block size in bytes: one page, the unit in which memory is returned to the OS. That is 4
// KiB, or 16 or 64 KiB on some arm64 systems.
var minBlock = int64(max(4<<10, os.Getpagesize()))

// A blockAllocator allocates the memory of chunks outside the Go heap. It is safe for concurrent use.
//
// It has one size class per power of two from minBlock up, so it does not fragment. A block uses physical memory only
// for the pages that have been written, and the caller accounts for those. In addition, the last freed blocks stay
// resident (warm), up to warmBytes.
//
// The race detector does not monitor memory outside the heap, so it cannot find races on the contents of blocks.
type blockAllocator struct {
	classes []*sizeClass // classes[i] has blocks of minBlock<<i bytes
	maxWarm int64        // bytes

	mu       sync.Mutex
	warm     [][]byte // oldest first; each is as long as its resident pages
	warmSize int64
}

// newBlockAllocator returns an allocator for limit bytes in blocks of up to largest bytes. Each size class reserves
// address space for twice the limit, so that any mix of sizes fits. Physical memory is committed on first write.
func newBlockAllocator(limit, largest int64) (*blockAllocator, error) {
	m := &blockAllocator{maxWarm: warmBytes(limit)}
	n := classOf(largest) + 1
	for i := range n {
		size := minBlock << i
		c, err := newSizeClass(size, limit/size*2+2)
		if err != nil {
			m.close()
			return nil, err
		}
		m.classes = append(m.classes, c)
	}
	return m, nil
}

// warmBytes returns how much memory free blocks may keep resident, to make the next allocations cheap.
func warmBytes(limit int64) int64 { return min(limit/8, 4<<20) }

// maxWarmBlocks bounds the search for a warm block.
const maxWarmBlocks = 128

// classOf returns the index of the size class for n bytes.
func classOf(n int64) int { return bits.Len64(uint64((max(n, 1) - 1) / minBlock)) }

// block returns n uninitialized bytes, or nil if the size class is exhausted. The slice's capacity is the block size.
func (m *blockAllocator) block(n int) []byte {
	i := classOf(int64(n))
	if n < 0 || i >= len(m.classes) {
		panic("BUG: a block larger than the largest")
	}
	if b := m.takeWarm(int(minBlock<<i), int(pages(n))); b != nil {
		m.classes[i].setInUse(b, true)
		if len(b) > int(pages(n)) {
			m.trim(b[:n])
		}
		return b[:n]
	}
	b := m.classes[i].take()
	if b == nil {
		return nil
	}
	return b[:n]
}

// takeWarm returns the warm block of a size whose resident bytes are closest to n, or nil.
func (m *blockAllocator) takeWarm(size, n int) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	best, least := -1, size+1
	for i, b := range m.warm {
		if distance := max(len(b)-n, n-len(b)); cap(b) == size && distance < least {
			best, least = i, distance
		}
	}
	if best < 0 {
		return nil
	}
	return m.removeWarm(best)
}

// removeWarm removes and returns warm block i. mu must be held.
func (m *blockAllocator) removeWarm(i int) []byte {
	b := m.warm[i]
	m.warm = slices.Delete(m.warm, i, i+1)
	m.warmSize -= int64(len(b))
	return b
}

// keepWarm adds a block to the warm ones, and returns those that exceed the bounds.
func (m *blockAllocator) keepWarm(b []byte) (cold [][]byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.warm = append(m.warm, b[:pages(len(b))])
	m.warmSize += pages(len(b))
	for m.warmSize > m.maxWarm || len(m.warm) > maxWarmBlocks {
		cold = append(cold, m.removeWarm(0))
	}
	return cold
}

// trim returns the pages after the first len(b) bytes of a block to the OS. A recycled block may still have all its
// pages resident, even if little is written to it.
func (m *blockAllocator) trim(b []byte) { m.classOfBlock(b).trim(b) }

// free releases a block. b must be as block returned it, or as it was passed to trim.
func (m *blockAllocator) free(b []byte) {
	m.classOfBlock(b).setInUse(b, false)
	for _, cold := range m.keepWarm(b) {
		m.classOfBlock(cold).recycle(cold, false)
	}
}

// freeLent is like free, for a block from whose pages a socket may still send. It gets new pages before it is reused.
func (m *blockAllocator) freeLent(b []byte) {
	c := m.classOfBlock(b)
	c.setInUse(b, false)
	c.recycle(b, true)
}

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
	m.mu.Lock()
	defer m.mu.Unlock()
	m.warm, m.warmSize = nil, 0
}
