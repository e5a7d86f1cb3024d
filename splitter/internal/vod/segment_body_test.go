package vod

import (
	"bytes"
	"io"
	"testing"

	"weir/proxy/proxytest"
)

// A body keeps its bytes until the last one is read, even after Close, however many other segments pass meanwhile.
func TestSegmentBodyKeepsItsBuffer(t *testing.T) {
	newBody := func(fill byte) (*segmentBody, []byte) {
		b, want := &segmentBody{}, bytes.Repeat([]byte{fill}, 2*minPooledRange)
		for range 2 { // as for tracks that are not interleaved
			data := b.allocRange(minPooledRange)
			copy(data, want)
			b.parts = append(b.parts, data)
		}
		return b, want
	}
	check := func(b *segmentBody, want []byte) {
		t.Helper()
		if got, err := io.ReadAll(b); err != nil || !bytes.Equal(got, want) || b.buffer != nil {
			t.Fatalf("read %d bytes, %v; want its own %d, and the buffer recycled", len(got), err, len(want))
		}
	}
	slow, want := newBody(255)
	_, err := slow.Read(make([]byte, 10))
	proxytest.Must(t, err)
	proxytest.Must(t, slow.Close())
	for fill := range byte(8) {
		check(newBody(fill))
	}
	check(slow, want[10:])
	var large segmentBody
	if large.allocRange(maxPooledRange + 1); large.buffer != nil {
		t.Error("an oversized buffer would be recycled")
	}
}
