//go:build !portable

package tcp

import (
	"bytes"
	"errors"
	"net"
	"os"
	"slices"
	"testing"
	"time"
	"unsafe"

	"weir/proxy/proxytest"
)

// popularBody sends body often enough, and returns its state.
func popularBody(t *testing.T, body net.Buffers) *bodyFile {
	for range minFileHits {
		BodyWriter(body)
	}
	key := bodyKey{unsafe.SliceData(body[0]), unsafe.SliceData(body[len(body)-1]), sizeOf(body)}
	b, _ := countHit(key)
	t.Cleanup(func() { forget(key, b) })
	return b
}

func TestBodyWriter(t *testing.T) {
	media := randomMedia()
	for _, expires := range []bool{false, true} {
		body := net.Buffers{media[:1000], nil, bytes.Clone(media[1000:])}
		viewer, c := connPair(t)
		b := popularBody(t, body)
		if b.file.Load() == nil {
			t.Fatal("a popular body has no file")
		}
		v := append(net.Buffers{[]byte("header")}, body...)
		var sent int64
		for sent == 0 { // until the socket is full
			proxytest.Must(t, c.SetWriteDeadline(time.Now().Add(5*time.Millisecond)))
			n, err := b.write(c, &v)
			if sent += n; !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("%d bytes to a viewer that does not read: %v", n, err)
			}
		}
		if expires {
			b.file.Load().Close()
		}
		got := readAllLater(viewer)
		proxytest.Must(t, c.SetWriteDeadline(time.Time{}))
		n, err := b.write(c, &v)
		c.Close()
		want := append([]byte("header"), media...)
		if err != nil || sent+n != int64(len(want)) || !bytes.Equal(<-got, want) {
			t.Errorf("expires %v: %d of %d bytes were sent, or others: %v", expires, sent+n, len(want), err)
		}
	}
}

// A file in huge pages is longer than its body, and counts with that length.
func TestHugeBodyFile(t *testing.T) {
	body := net.Buffers{randomMedia()[:minHugeSize+1]}
	b := &bodyFile{size: sizeOf(body), isHuge: true}
	b.fill(body)
	defer b.file.Load().Close()
	info, err := b.file.Load().Stat()
	proxytest.Must(t, err)
	if info.Size() != hugePageSize || b.fileSize() != hugePageSize {
		t.Errorf("the file has %d bytes and counts as %d, want one huge page", info.Size(), b.fileSize())
	}
	viewer, c := connPair(t)
	got := readAllLater(viewer)
	n, err := b.write(c, new(slices.Clone(body)))
	c.Close()
	if err != nil || n != b.size || !bytes.Equal(<-got, body[0]) {
		t.Errorf("%d of %d bytes were sent, or others: %v", n, b.size, err)
	}
}

func TestBodiesWithTheSameStartAreDistinct(t *testing.T) {
	start := make([]byte, minFileSize)
	popularBody(t, net.Buffers{start, []byte("first")})
	viewer, c := connPair(t)
	got, body := readAllLater(viewer), net.Buffers{start, []byte("other")}
	_, err := BodyWriter(body)(c, new(slices.Clone(body)))
	c.Close()
	if b := <-got; err != nil || !bytes.HasSuffix(b, []byte("other")) {
		t.Errorf("the body ends with %q: %v", b[max(0, len(b)-5):], err)
	}
}

func TestBodyFilesAreBounded(t *testing.T) {
	media, files := make([]byte, minFileSize+2*maxFiles), 0
	for i := range 2 * maxFiles {
		if popularBody(t, net.Buffers{media[i:]}).file.Load() != nil {
			files++
		}
	}
	open := 0
	bodies.mu.Lock()
	defer bodies.mu.Unlock()
	for _, b := range bodies.recent {
		if b.file.Load() != nil {
			open++
		}
	}
	if files == 0 || open > maxFiles || bodies.bytes > maxFileBytes {
		t.Errorf("%d files were made, and %d are open with %d bytes", files, open, bodies.bytes)
	}
}
