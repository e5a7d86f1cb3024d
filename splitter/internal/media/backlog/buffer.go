package backlog

import (
	"math/bits"
	"sync"

	"weir/proxy/sys/poison"
)

// A Buffer is reusable memory for an item. Without reuse, items are most of the garbage of many streams.
type Buffer struct{ Bytes []byte }

// freeBuffers holds released buffers. Pool n has those of 2^n bytes.
var freeBuffers [bits.UintSize]sync.Pool

// NewBuffer returns an empty buffer with room for size bytes, and at most twice that.
func NewBuffer(size int) *Buffer {
	n := bits.Len(uint(size - 1))
	if b, ok := freeBuffers[n].Get().(*Buffer); ok {
		return b
	}
	return &Buffer{make([]byte, 0, 1<<n)}
}

// Release must be the last use of the buffer's memory.
func (b *Buffer) Release() {
	poison.Fill(b.Bytes)
	freeBuffers[bits.Len(uint(cap(b.Bytes)-1))].Put(b)
}
