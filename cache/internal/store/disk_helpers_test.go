package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"weir/proxy/proxytest"
)

// A testDisk is a running Disk that records its found and Gone callbacks.
type testDisk struct {
	*Disk
	t    testing.TB
	stop func()

	mu    sync.Mutex
	found map[chunkFileID]*testRecord
	gone  map[chunkFileID]int
}

// startDisk runs a Disk until stop is called or the test ends. It returns after the startup scan.
func startDisk(t testing.TB, o DiskOptions, prepare ...func(*Disk)) *testDisk {
	t.Helper()
	r := &testDisk{t: t, found: map[chunkFileID]*testRecord{}, gone: map[chunkFileID]int{}}
	if o.Limit == 0 {
		o.Limit = 1 << 30
	}
	if o.Policy == "" {
		o.Policy = "lru"
	}
	o.Log, o.New, o.Hash, o.Gone = proxytest.Logger(t), newTestRecord, xxhash.Sum64String, r.onGone
	d, err := OpenDisk(o)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range prepare {
		p(d)
	}
	r.Disk = d
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := d.Run(ctx, r.onFound); err != nil {
			t.Errorf("run: %v", err)
		}
	}()
	r.stop = sync.OnceFunc(func() { cancel(); <-done })
	t.Cleanup(r.stop)
	r.eventually("the scan is complete", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.files.addedDuringScan == nil
	})
	return r
}

func (r *testDisk) eventually(what string, cond func() bool) {
	r.t.Helper()
	proxytest.WaitFor(r.t, what, cond)
}

func (r *testDisk) onFound(m MetadataRecord, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.found[chunkFileID{m.Stored().ID, n}] = m.(*testRecord)
}

func (r *testDisk) onGone(m MetadataRecord, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gone[chunkFileID{m.Stored().ID, n}]++
}

// names returns the sorted file names of the chunks that were found.
func (r *testDisk) names() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var names []string
	for c := range maps.Keys(r.found) {
		names = append(names, c.String())
	}
	slices.Sort(names)
	return names
}

func (r *testDisk) goneCount(c chunkFileID) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.gone[c]
}

// write queues a chunk, and reports whether it was written.
func (r *testDisk) write(m *testRecord, n int, body []byte) bool {
	r.t.Helper()
	done := make(chan bool, 2)
	r.put(chunkWriteRequest{m, n, body}, func(ok bool) { done <- ok })
	select {
	case ok := <-done:
		return ok
	case <-time.After(proxytest.Timeout):
		r.t.Fatalf("put %d: done was not called", n)
		return false
	}
}

func (r *testDisk) mustWrite(m *testRecord, n int, body []byte) {
	r.t.Helper()
	if !r.write(m, n, body) {
		r.t.Fatalf("put %v: refused", chunkFileID{m.ID, n})
	}
}

// dirSize returns the bytes that all cache files in dir occupy.
func dirSize(t testing.TB, dir string) (sum int64) {
	t.Helper()
	for _, f := range dirFiles(t, dir) {
		if info, err := os.Stat(f); err == nil {
			sum += diskBlocks(info.Size())
		}
	}
	return sum
}

// dirFiles returns the paths of the files in the subdirectories of dir.
func dirFiles(t testing.TB, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "??", "*"))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// A testRecord is a MetadataRecord with one field besides BaseMetadata.
type testRecord struct {
	BaseMetadata
	Header http.Header
}

func newTestRecord() MetadataRecord { return new(testRecord) }

// diskMetaOf returns a record whose key and ETag are derived from id.
func diskMetaOf(id uint64) *testRecord {
	return &testRecord{
		BaseMetadata: BaseMetadata{
			ID: id, Key: fmt.Sprintf("/a/%x.m4s", id), Size: 8 << 20, Chunk: 1 << 20, Sliced: true,
			Answered: time.Unix(1_700_000_001, 2).UTC(),
		},
		Header: http.Header{"Content-Type": {"video/mp4"}, "Etag": {fmt.Sprintf("\"%x\"", id)}},
	}
}

// diskBodyOf returns a deterministic pseudo-random body of under 100,000 bytes for a chunk.
func diskBodyOf(id uint64, n int) []byte {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], id)
	binary.LittleEndian.PutUint64(seed[8:], uint64(n))
	c := rand.NewChaCha8(seed)
	b := make([]byte, c.Uint64()%100_000)
	c.Read(b) //nolint:errcheck // never fails
	return b
}

// newDiskID returns a random object ID.
func newDiskID() uint64 { return rand.Uint64() }

func (r *testDisk) mustRead(id uint64, n int, want []byte) {
	r.t.Helper()
	b := make([]byte, 1<<20)
	if got, err := r.Read(id, n, b); err != nil || !bytes.Equal(b[:got], want) {
		r.t.Errorf("read %v: %d bytes, %v, want %d", chunkFileID{id, n}, got, err, len(want))
	}
}

func (r *testDisk) mustOpen(id uint64, n int, want []byte) {
	r.t.Helper()
	f, length, err := r.Open(id, n)
	if err != nil {
		r.t.Errorf("open %v: %v", chunkFileID{id, n}, err)
		return
	}
	defer f.Close() //nolint:errcheck // read-only
	got, err := io.ReadAll(io.LimitReader(f, length))
	if err != nil || !bytes.Equal(got, want) {
		r.t.Errorf("open %v: %d bytes, %v, want %d", chunkFileID{id, n}, len(got), err, len(want))
	}
}
