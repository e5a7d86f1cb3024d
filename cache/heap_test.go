package cache

import (
	"context"
	"fmt"
	"net/http"
	"runtime"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"weir/cache/internal/rules"
	"weir/cache/internal/store"
	"weir/cache/keys"
	"weir/proxy/proxytest"
)

// A storedFile is a store.ChunkOwner for writing a single-chunk object directly to disk.
type storedFile struct {
	*objectMetadata
	written chan<- bool
}

func (f storedFile) Record() store.MetadataRecord     { return f.objectMetadata }
func (storedFile) Evicted(int, *store.Chunk)          {}
func (storedFile) Unwritten(int) (*store.Chunk, bool) { return nil, false }
func (f storedFile) Written(_ int, ok bool) bool      { f.written <- ok; return false }

// populateDisk writes n small objects to a cache directory, named /site/00000000.js and so on.
func populateDisk(t testing.TB, dir string, n int) {
	t.Helper()
	d, err := store.OpenDisk(store.DiskOptions{Dir: dir, Limit: 4 << 30, Policy: "lru", Log: proxytest.Logger(t),
		New: func() store.MetadataRecord { return new(objectMetadata) }, Hash: keys.Hash,
		Gone: func(store.MetadataRecord, int) {}})
	if err != nil {
		t.Fatal(err)
	}
	stop := proxytest.Background(t, func(ctx context.Context) error {
		return d.Run(ctx, func(store.MetadataRecord, int) {})
	})
	defer stop()
	memory, err := store.NewRAM(4<<20, store.MinChunk, "lru")
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	written := make(chan bool, 64)
	for i := range n + cap(written) {
		if i >= cap(written) && !<-written {
			t.Fatal("not written")
		}
		if i < n {
			c, _ := memory.TryAlloc(4, 0, 0)
			c.Advance(copy(c.AvailableBuffer(), "body"))
			d.Write(storedFile{storedMeta(i), written}, 0, c)
		}
	}
}

// storedMeta returns the metadata of the i-th object that populateDisk writes.
func storedMeta(i int) *objectMetadata {
	path := fmt.Sprintf("/site/%08d.js", i)
	now := time.Now()
	return &objectMetadata{
		BaseMetadata: store.BaseMetadata{
			ID: xxhash.Sum64String(path), Key: path, Size: 4, Chunk: store.MinChunk, Answered: now,
		},
		Path: path, Status: 200, Asked: now,
		Header: http.Header{"Content-Type": {"text/javascript"}, "Etag": {fmt.Sprintf("\"%x\"", i)},
			"Cache-Control": {"max-age=86400"},
			"Date":          {now.UTC().Format(http.TimeFormat)}, "Surrogate-Key": {fmt.Sprintf("site tag%d", i%100)}},
		Verdict: rules.Cacheability{Store: true, Fresh: 24 * time.Hour},
		Tags:    []string{"site", fmt.Sprintf("tag%d", i%100)}, Written: true,
	}
}

// liveHeap returns the bytes of reachable heap objects.
func liveHeap() int64 {
	var s runtime.MemStats
	runtime.GC()
	runtime.GC() // collects what finalizers and pools released in the first cycle
	runtime.ReadMemStats(&s)
	return int64(s.HeapAlloc)
}

// BenchmarkStoredHeap measures the heap per object after a start with 100,000 small files on disk.
func BenchmarkStoredHeap(b *testing.B) {
	const objects = 100_000
	dir := b.TempDir()
	populateDisk(b, dir, objects)
	for b.Loop() {
		b.StopTimer()
		before := liveHeap()
		b.StartTimer()
		r := startCache(b, http.NotFound, func(o *Options) { o.Dir, o.Disk, o.maxLoaded = dir, 4<<30, 1 })
		proxytest.WaitFor(b, "the scan is complete", func() bool { return r.Status().(Status).Objects == objects })
		b.StopTimer()
		b.ReportMetric(float64(liveHeap()-before)/objects, "heap-B/object")
		b.StartTimer()
	}
}
