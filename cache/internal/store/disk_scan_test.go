package store

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"weir/proxy/proxytest"
)

// writeSmallFiles fills dir with small single-chunk objects.
func writeSmallFiles(t testing.TB, dir string, files int) {
	t.Helper()
	r := startDisk(t, DiskOptions{Dir: dir})
	slots := make(chan struct{}, 1000)
	var puts sync.WaitGroup
	for range files {
		slots <- struct{}{}
		puts.Add(1)
		r.put(chunkWriteRequest{diskMetaOf(newDiskID()), 0, []byte("small")}, func(ok bool) {
			if !ok {
				t.Error("refused")
			}
			<-slots
			puts.Done()
		})
	}
	puts.Wait() // on a slow machine, shutdown could otherwise time out first
	r.stop()
}

func TestDiskScanMany(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const files = 500
	writeSmallFiles(t, dir, files)
	r := startDisk(t, DiskOptions{Dir: dir})
	if len(r.found) != files || r.Used() != files*2*diskBlock {
		t.Errorf("found %d, used = %d, want %d and %d", len(r.found), r.Used(), files, files*2*diskBlock)
	}
}

// startSuccessorDisk runs a Disk in a directory with one file, which an old process holds until release is called.
func startSuccessorDisk(t *testing.T) (d *Disk, release func()) {
	dir := t.TempDir()
	writeSmallFiles(t, dir, 1)
	d, err := OpenDisk(DiskOptions{Dir: dir, Limit: 1 << 30, Policy: "lru", Log: proxytest.Logger(t),
		New: newTestRecord, Hash: xxhash.Sum64String})
	proxytest.Must(t, err)
	released := make(chan struct{})
	d.released = released
	var running sync.WaitGroup
	running.Go(func() { d.Run(t.Context(), func(MetadataRecord, int) {}) })
	t.Cleanup(running.Wait)
	return d, func() { close(released) }
}

func TestMissWaitsForTheOldProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, release := startSuccessorDisk(t)
		<-time.After(10 * scanWaitTimeout) // the other parts start slowly
		time.AfterFunc(scanWaitTimeout/2, release)
		if !d.AwaitScan(t.Context()) || d.Used() == 0 {
			t.Error("a miss has not waited for the file on disk")
		}
		if !d.AwaitScan(t.Context()) {
			t.Error("a lookup that the end of the scan has overtaken is not repeated")
		}
	})
}

func TestHungOldProcessDelaysMissesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := startSuccessorDisk(t)
		began := time.Now()
		for range 3 {
			if d.AwaitScan(t.Context()) {
				t.Error("the directory was scanned before its release")
			}
		}
		if waited := time.Since(began); waited != scanWaitTimeout {
			t.Errorf("three misses have waited %v, want %v", waited, scanWaitTimeout)
		}
	})
}

func BenchmarkDiskScan(b *testing.B) {
	const files = 20_000
	b.Run(fmt.Sprintf("files=%d", files), func(b *testing.B) {
		dir := b.TempDir()
		writeSmallFiles(b, dir, files)
		b.ReportAllocs()
		for b.Loop() {
			startDisk(b, DiskOptions{Dir: dir}).stop()
		}
	})
}

// Chunks can be written, updated and removed during the startup scan.
func TestDiskChangesDuringScan(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := startDisk(t, DiskOptions{Dir: dir})
	const objects = 200
	for i := range uint64(objects) {
		for n := range 2 {
			r.mustWrite(diskMetaOf(i*7919<<44), n, []byte("old"))
		}
	}
	r.stop()

	d, err := OpenDisk(DiskOptions{Dir: dir, Limit: 1 << 30, Policy: "lru", Log: proxytest.Logger(t),
		New: newTestRecord, Hash: xxhash.Sum64String,
		Gone: func(r MetadataRecord, n int) { t.Errorf("gone: %v", chunkFileID{r.Stored().ID, n}) }})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	found, removed, put := map[chunkFileID]*testRecord{}, map[chunkFileID]bool{}, map[uint64]bool{}
	var puts sync.WaitGroup
	last := make(chan struct{})
	onFound := func(r MetadataRecord, n int) {
		m := r.(*testRecord)
		c := chunkFileID{m.ID, n}
		if found[c] != nil || removed[c] || put[c.id] {
			t.Errorf("found %v: twice, or after it was removed, or it was put", c)
		}
		found[c] = m
		switch {
		case n == 1:
		case len(found)%3 == 0: // the object's second chunk must then not be found
			d.Remove(m.ID)
			removed[c], removed[chunkFileID{m.ID, 1}] = true, true
		case len(found)%3 == 1: // lands in a scanned or an unscanned subdirectory
			id := newDiskID()
			put[id] = true
			puts.Add(1)
			d.put(chunkWriteRequest{diskMetaOf(id), 0, []byte("new")}, func(ok bool) {
				if !ok {
					t.Error("refused")
				}
				puts.Done()
			})
		default:
			d.Update(changedMeta(m, "changed", 0))
		}
		if len(found)+len(removed)/2 == 2*objects {
			close(last)
		}
	}
	ended := make(chan struct{})
	go func() { defer close(ended); d.Run(ctx, onFound) }() //nolint:errcheck // only fails to close the lock file
	select {
	case <-last:
	case <-time.After(proxytest.Timeout):
		t.Error("not all was found")
	}
	puts.Wait()
	cancel()
	<-ended
	if got := dirSize(t, dir); got != d.Used() {
		t.Errorf("files take %d, used = %d", got, d.Used())
	}
	want := 2*objects - len(removed) + len(put)
	if got := len(dirFiles(t, dir)); got != want {
		t.Errorf("%d files, want %d", got, want)
	}
}

// If the disk is full at startup, writes wait for the scan, so that the limit is never exceeded.
func TestDiskScanOfFullDisk(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) { // on a slow machine, shutdown could otherwise time out first
		dir := t.TempDir()
		o := DiskOptions{Dir: dir, Limit: 1 << 20, Largest: 64 << 10}
		r := startDisk(t, o)
		for range 30 {
			r.mustWrite(diskMetaOf(newDiskID()), 0, make([]byte, 60<<10))
		}
		r.stop()
		full := dirSize(t, dir)
		o.Policy, o.Log, o.New, o.Hash, o.Gone = "lru", proxytest.Logger(t), newTestRecord, xxhash.Sum64String,
			func(MetadataRecord, int) {}
		d, err := OpenDisk(o)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan bool, 1)
		d.put(chunkWriteRequest{diskMetaOf(newDiskID()), 0, make([]byte, 60<<10)}, func(ok bool) { done <- ok })
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			d.Run(ctx, func(MetadataRecord, int) { //nolint:errcheck // only fails to close the lock file
				if got := dirSize(t, dir); got > full {
					t.Errorf("files take %d during the scan, the limit is %d", got, o.Limit)
				}
			})
		}()
		if !<-done {
			t.Error("refused")
		}
		cancel()
		<-ended
		if got := dirSize(t, dir); got > o.Limit || got != d.Used() {
			t.Errorf("files take %d, used = %d, the limit is %d", got, d.Used(), o.Limit)
		}
	})
}

// Run can be canceled at any point of the scan.
func TestDiskScanCancelled(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := startDisk(t, DiskOptions{Dir: dir})
	for range 50 {
		r.mustWrite(diskMetaOf(newDiskID()), 0, []byte("body"))
	}
	r.stop()
	for stopAt := range 5 {
		d, err := OpenDisk(DiskOptions{
			Dir: dir, Limit: 50 * 2 * diskBlock, Policy: "lru", Log: proxytest.Logger(t), New: newTestRecord,
			Hash: xxhash.Sum64String, Gone: func(MetadataRecord, int) {},
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		if stopAt == 0 {
			cancel()
		}
		called := 0
		d.put(chunkWriteRequest{diskMetaOf(newDiskID()), 0, []byte("body")}, func(bool) { called++ })
		found := 0
		if err := d.Run(ctx, func(MetadataRecord, int) {
			if found++; found == stopAt {
				cancel()
			}
		}); err != nil {
			t.Fatal(err)
		}
		cancel()
		if called != 1 {
			t.Errorf("done was called %d times", called)
		}
	}
}
