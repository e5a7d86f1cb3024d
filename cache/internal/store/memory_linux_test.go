//go:build !386 && !arm && !mips && !mipsle

package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/proxy/sys/tcp"
)

// rss returns the resident set size of the process in bytes.
func rss(t *testing.T) int64 {
	t.Helper()
	b, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Fatal(err)
	}
	var size, resident int64
	if _, err := fmt.Sscan(string(b), &size, &resident); err != nil {
		t.Fatal(err)
	}
	return resident * int64(os.Getpagesize())
}

// Only written pages are resident, and trim and free return them to the OS.
func TestMemoryRSS(t *testing.T) {
	const mib = 1 << 20
	m := newTestMemory(t, 1<<30, mib)
	debug.FreeOSMemory() // keeps garbage from earlier tests from skewing the baseline
	start := rss(t)
	f := func(what string, want int64) {
		t.Helper()
		if got := rss(t) - start; got < want-8*mib || got > want+8*mib { // tolerance for the rest of the process
			t.Errorf("%s: %d KiB more in memory than at the start, want %d", what, got>>10, want>>10)
		}
	}
	var blocks [][]byte
	for range 64 {
		blocks = append(blocks, m.block(mib))
	}
	f("nothing written", 0)
	for _, b := range blocks {
		clear(b[:mib/4])
	}
	f("a quarter written", 16*mib)
	for _, b := range blocks {
		clear(b)
	}
	f("all written", 64*mib)
	for _, b := range blocks {
		m.trim(b[:mib/2])
	}
	f("half trimmed", 32*mib)
	for _, b := range blocks {
		m.free(b)
	}
	f("all free", m.maxWarm/2)
}

// Warm blocks stay within their bounds for any size.
func TestWarmBlocksAreBounded(t *testing.T) {
	f := func(limit int64, size, want int) {
		t.Helper()
		m := newTestMemory(t, limit, 16<<20)
		var blocks [][]byte
		for range want + 2 {
			blocks = append(blocks, m.block(size))
		}
		for _, b := range blocks {
			m.free(b)
		}
		if len(m.warm) != want {
			t.Errorf("limit %d MiB: %d blocks of %d bytes are kept warm, want %d", limit>>20, len(m.warm), size, want)
		}
	}
	f(4<<20, 1<<20, 0)
	f(16<<20, 1<<20, 2)
	f(1<<36, 1<<20, 4)
	f(1<<36, 16<<20, 0)
	f(1<<36, 1, min(maxWarmBlocks, int(4<<20/minBlock)))
}

// A warm block keeps only the pages that its next user is charged for.
func TestWarmBlockIsTrimmed(t *testing.T) {
	m := newTestMemory(t, 1<<30, 1<<20)
	b := m.block(1 << 20)
	b[0], b[len(b)-1] = 1, 1
	m.free(b)
	shorter := m.block(600 << 10)
	if shorter[0] != 1 || b[len(b)-1] != 0 {
		t.Errorf("the block starts with %d and ends with %d, want 1 and 0", shorter[0], b[len(b)-1])
	}
	m.free(shorter)
}

func TestMemoryFull(t *testing.T) {
	m := newTestMemory(t, 256<<10, 64<<10)
	f := func(n, want int) {
		t.Helper()
		var blocks [][]byte
		for b := m.block(n); b != nil; b = m.block(n) {
			blocks = append(blocks, b)
		}
		if len(blocks) < want || len(blocks) > want+2 {
			t.Errorf("%d blocks of %d, want twice the limit", len(blocks), n)
		}
		for _, b := range blocks {
			m.free(b)
		}
		if b := m.block(n); b == nil {
			t.Errorf("no block of %d, though all are free", n)
		} else {
			m.free(b)
		}
	}
	f(64<<10, 8)
	f(64<<10, 8)
	f(int(minBlock), int(512<<10/minBlock))
}

// A freed block that is not kept warm loses its pages, and reads as zeros.
func TestMemoryIsGivenBack(t *testing.T) {
	m := newTestMemory(t, 256<<10, 64<<10)
	b := m.block(64 << 10)
	for i := range b {
		b[i] = 1
	}
	m.free(b)
	if b = m.block(64 << 10); !bytes.Equal(b, make([]byte, 64<<10)) {
		t.Error("a block holds what was written before it was freed")
	}
	m.free(b)
}

func TestAllocatorMisusePanics(t *testing.T) {
	m, other := newTestMemory(t, 1<<20, 64<<10), newTestMemory(t, 1<<20, 64<<10)
	b, foreign := m.block(10), other.block(10)
	wantBug(t, "a block of another allocator", func() { m.free(foreign) })
	wantBug(t, "a block of the heap", func() { m.free(make([]byte, 4096)) })
	wantBug(t, "a slice of no block's size", func() { m.free(b[:5:5]) })
	wantBug(t, "nil", func() { m.free(nil) })
	wantBug(t, "close with a block in use", m.close)
	big := m.block(int(2 * minBlock))
	wantBug(t, "the second half of a block", func() { m.free(big[minBlock:]) })
	m.free(b)
	wantBug(t, "double free", func() { m.free(b) })
	wantBug(t, "trim of a free block", func() { m.trim(b) })
	m.free(big)
	other.free(foreign)
}

func TestMemoryRefused(t *testing.T) {
	f := func(limit int64, want string) {
		t.Helper()
		m, err := newBlockAllocator(limit, 1<<30)
		if err == nil {
			m.close()
			t.Fatalf("newBlockAllocator(%d) = nil, want an error", limit)
		}
		if !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "-cache.memory") {
			t.Errorf("newBlockAllocator(%d) = %q, want %q in it", limit, err, want)
		}
	}
	f(8<<40-4<<30, "cannot allocate memory") // 16 TiB for each of 19 classes
	f(8<<40-4<<30, "ulimit -v")
	f(1<<62, "exceeds the address space")
}

// A socket that sends from the pages of a lent chunk is not affected by the next user of its block.
func TestLentPagesAreNotReused(t *testing.T) {
	r, err := NewRAM(1<<30, MinChunk, "lru")
	proxytest.Must(t, err)
	defer r.Close()
	alloc := func(fill string) *Chunk {
		c, _ := r.TryAlloc(8<<10, 0, 0)
		c.Advance(copy(c.AvailableBuffer(), strings.Repeat(fill, 8<<10)))
		return c
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	defer l.Close()
	edge, err := net.Dial("tcp", l.Addr().String())
	proxytest.Must(t, err)

	old := alloc("a")
	for i := 1; i <= minLends+1; i++ {
		if lent := old.Lend(); lent != (i >= minLends) {
			t.Errorf("call %d of Lend = %v", i, lent)
		}
	}
	_, err = tcp.WritePages(edge, &net.Buffers{nil, old.Bytes()})
	proxytest.Must(t, errors.Join(err, edge.Close()))
	old.Unpin()
	next := alloc("b")
	defer next.Unpin()
	if &next.mem[0] != &old.mem[0] {
		t.Fatal("the block was not reused")
	}

	viewer, err := l.Accept()
	proxytest.Must(t, err)
	defer viewer.Close()
	if got, err := io.ReadAll(viewer); string(got) != strings.Repeat("a", 8<<10) {
		t.Errorf("read %d bytes, %.10q, %v", len(got), got, err)
	}
}
