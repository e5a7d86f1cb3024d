package store

import (
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestPanicInDiskWriterCostsOneFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		panics, dir := proxytest.WatchPanics(t, proxy.ScopeFill), t.TempDir()
		var armed atomic.Bool
		r := startDisk(t, DiskOptions{Dir: dir}, func(d *Disk) {
			d.o.Log = panics.Log
			d.fs.create = func(name string) (*os.File, error) {
				if armed.Load() {
					panic("injected")
				}
				return createFile(name)
			}
		})
		m := diskMetaOf(1)
		r.mustWrite(m, 0, []byte("a"))
		armed.Store(true)
		r.Update(changedMeta(m, "too long to rewrite in place", 8000))
		panics.Expect("updateMeta")
		for range diskWriters + 1 {
			if r.write(diskMetaOf(2), 0, []byte("b")) {
				t.Error("the write succeeded")
			}
			time.Sleep(maxBackoff)
		}
		panics.Expect("handleWrite")
		armed.Store(false)
		r.mustWrite(diskMetaOf(2), 0, []byte("b"))
		if got, want := r.Used(), dirSize(t, dir); got != want || len(dirFiles(t, dir)) != 1 {
			t.Errorf("Used = %d, want %d in one file: %v", got, want, dirFiles(t, dir))
		}
	})
}

func TestPanicInDiskScanCostsOneFile(t *testing.T) {
	dir := t.TempDir()
	writeSmallFiles(t, dir, 3)
	panics := proxytest.WatchPanics(t, proxy.ScopeFill)
	calls := 0
	r := startDisk(t, DiskOptions{Dir: dir, Wanted: func(MetadataRecord) bool {
		if calls++; calls == 1 {
			panic("injected")
		}
		return true
	}}, func(d *Disk) { d.o.Log = panics.Log })
	panics.Expect("scanObject")
	if got := r.names(); len(got) != 2 {
		t.Errorf("found %v, want the two other files", got)
	}
}

// A read from disk runs with the object's lock released. A panic there must leave neither the lock nor the chunk's
// loading flag in the wrong state.
func TestPanicInDiskReadLeavesObjectUsable(t *testing.T) {
	o := &Object{}
	o.Init(&Tiers{}, &fakeInfo{meta: BaseMetadata{Size: 1 << 20, Chunk: 1 << 20}}, "no disk tier")
	o.MarkOnDisk(0)
	for range 2 {
		func() {
			defer func() { _ = recover() }()
			_, err := o.NewReader(0, -1).Next(t.Context())
			t.Errorf("Next = %v, want a panic", err)
		}()
	}
}
