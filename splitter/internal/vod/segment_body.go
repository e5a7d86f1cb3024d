package vod

import (
	"net"
	"sync"
)

// Sizes of the ranges that are read into a pooled buffer, in bytes.
const (
	minPooledRange = 64 << 10
	maxPooledRange = 16 << 20
)

// rangeBuffers recycles the memory of segments. Allocating it for each would run the garbage collector every few
// segments, which costs more than muxing them.
var rangeBuffers = sync.Pool{New: func() any { return new([]byte) }}

// A segmentBody is the response body of a media segment. It refers to the samples where they were read, so that they
// are copied only when the cache reads the body.
type segmentBody struct {
	parts  net.Buffers // what is left to read
	buffer *[]byte     // from rangeBuffers; nil if parts refer to none
}

// allocRange returns memory for a range of the source file, which the caller must overwrite. The first large range
// gets the pooled buffer. b may be nil.
func (b *segmentBody) allocRange(size int64) []byte {
	if b == nil || b.buffer != nil || size < minPooledRange || size > maxPooledRange {
		return make([]byte, size)
	}
	b.buffer = rangeBuffers.Get().(*[]byte)
	if int64(cap(*b.buffer)) < size {
		*b.buffer = make([]byte, size+size/4) // segments vary in size
	}
	return (*b.buffer)[:size:size]
}

func (b *segmentBody) size() (n int) {
	for _, p := range b.parts {
		n += len(p)
	}
	return n
}

// Read implements io.Reader. It recycles the buffer after the last byte. Close cannot do that, because another
// goroutine may call it during a Read.
func (b *segmentBody) Read(p []byte) (int, error) {
	n, err := b.parts.Read(p)
	if len(b.parts) == 0 && b.buffer != nil {
		rangeBuffers.Put(b.buffer)
		b.buffer = nil
	}
	return n, err
}

// Close implements io.Closer.
func (b *segmentBody) Close() error { return nil }
