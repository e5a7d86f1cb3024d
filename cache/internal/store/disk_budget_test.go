package store

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Under concurrent writes, updates and removals, the files never exceed the limit.
func TestDiskBudget(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const limit = 2 << 20
	r := startDisk(t, DiskOptions{Dir: dir, Limit: limit, Largest: 128 << 10, Policy: "2q"})
	var wg sync.WaitGroup
	ended := make(chan struct{})
	var stored, refused atomic.Int32
	for range 4 {
		wg.Go(func() {
			for range 40 {
				m := diskMetaOf(newDiskID())
				n := rand.IntN(3)
				if r.write(m, n, diskBodyOf(m.ID, n)) {
					stored.Add(1)
				} else {
					refused.Add(1)
				}
				changed := *m
				changed.Header = http.Header{"X-Long": {strings.Repeat("x", rand.IntN(8000))}}
				r.Update(&changed)
				if rand.IntN(10) == 0 {
					r.Remove(m.ID)
				}
			}
		})
	}
	go func() { wg.Wait(); close(ended) }()
	for most := int64(0); ; {
		sum := dirSize(t, dir)
		most = max(most, sum)
		if sum > limit || r.Used() > limit {
			t.Errorf("files take %d, used is %d, the limit %d", sum, r.Used(), limit)
		}
		select {
		case <-ended:
			t.Logf("%d stored, %d refused, at most %d of %d bytes, %d failures", stored.Load(), refused.Load(), most,
				limit, r.Failures())
			r.stop()
			if got, want := r.Used(), dirSize(t, dir); got != want || got < limit/2 {
				t.Errorf("used = %d at the end, files take %d", got, want)
			}
			// A write fails if its file is evicted first, which happens only if the writer is delayed.
			if r.Failures() > 0 || refused.Load() > stored.Load()/10 {
				t.Error("there were failures")
			}
			return
		default:
		}
	}
}

// Gone is called exactly once for each evicted chunk, and for no other.
func TestDiskReportsEvictions(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := startDisk(t, DiskOptions{Dir: dir, Limit: 1 << 20, Largest: 64 << 10})
	m := diskMetaOf(newDiskID())
	body := make([]byte, 60<<10)
	for n := range 40 {
		r.mustWrite(m, n, body)
	}
	for n := range 40 {
		_, _, err := r.Open(m.ID, n)
		if evicted := r.goneCount(chunkFileID{m.ID, n}); evicted > 1 || (evicted == 1) != errors.Is(err, errNotOnDisk) {
			t.Errorf("chunk %d: Gone was called %d times, open: %v", n, evicted, err)
		}
	}
}

func TestDiskSmallerLimit(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := startDisk(t, DiskOptions{Dir: dir, Largest: 64 << 10})
	for n := range 64 {
		r.mustWrite(diskMetaOf(newDiskID()), n, make([]byte, 60<<10))
	}
	r.stop()
	const limit = 1 << 20
	r = startDisk(t, DiskOptions{Dir: dir, Limit: limit, Largest: 64 << 10})
	if sum := dirSize(t, dir); sum > limit || sum < limit/2 || sum != r.Used() {
		t.Errorf("files take %d, used is %d, the limit is %d", sum, r.Used(), limit)
	}
	for c := range r.found {
		_, _, err := r.Open(c.id, c.n)
		if evicted := r.goneCount(c); evicted > 1 || (evicted == 1) != errors.Is(err, errNotOnDisk) {
			t.Errorf("chunk %v: Gone was called %d times, open: %v", c, evicted, err)
		}
	}
	if got := len(r.found) - len(r.gone); got != len(dirFiles(t, dir)) {
		t.Errorf("%d chunks were found and are not gone, %d files", got, len(dirFiles(t, dir)))
	}
}

// Shutdown writes all queued chunks, and calls each callback once.
func TestDiskFlushesOnShutdown(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) { // on a slow machine, shutdown could otherwise time out first
		dir := t.TempDir()
		r := startDisk(t, DiskOptions{Dir: dir})
		var calls [200]atomic.Int32
		var stored atomic.Int32
		for n := range calls {
			r.put(chunkWriteRequest{diskMetaOf(uint64(n) << 56), n, diskBodyOf(1, n)}, func(ok bool) {
				calls[n].Add(1)
				if ok {
					stored.Add(1)
				}
			})
		}
		r.stop()
		for n := range calls {
			if got := calls[n].Load(); got != 1 {
				t.Errorf("done of chunk %d was called %d times", n, got)
			}
		}
		if got := len(dirFiles(t, dir)); int(stored.Load()) != len(calls) || got != len(calls) {
			t.Errorf("%d stored, %d files, want %d", stored.Load(), got, len(calls))
		}
	})
}

// This test runs all operations concurrently, for the race detector.
func TestDiskConcurrentUse(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) { // on a slow machine, shutdown could otherwise time out first
		dir := t.TempDir()
		r := startDisk(t, DiskOptions{Dir: dir, Limit: 1 << 20, Largest: 128 << 10, Policy: "2q"})
		var wg sync.WaitGroup
		var called, put atomic.Int64
		for range 4 {
			wg.Go(func() {
				b := make([]byte, 1<<20)
				for i := range 300 {
					id, n := uint64(rand.IntN(8))<<56, rand.IntN(4)
					m := *diskMetaOf(id)
					m.Answered = m.Answered.Add(time.Duration(i))
					switch rand.IntN(6) {
					case 0, 1:
						put.Add(1)
						r.put(chunkWriteRequest{&m, n, diskBodyOf(id, n)}, func(bool) { called.Add(1) })
					case 2:
						m.Header = http.Header{"X-Long": {strings.Repeat("x", rand.IntN(5000))}}
						r.Update(&m)
					case 3:
						if got, err := r.Read(id, n, b); err == nil && !bytes.Equal(b[:got], diskBodyOf(id, n)) {
							t.Errorf("read %v: other bytes", chunkFileID{id, n})
						}
					case 4:
						if f, length, err := r.Open(id, n); err == nil {
							got, err := io.ReadAll(io.LimitReader(f, length))
							if err != nil || !bytes.Equal(got, diskBodyOf(id, n)) {
								t.Errorf("open %v: other bytes, %v", chunkFileID{id, n}, err)
							}
							f.Close() //nolint:errcheck // read-only
						}
					case 5:
						r.Remove(id, n)
					}
				}
			})
		}
		wg.Wait()
		r.stop()
		if called.Load() != put.Load() {
			t.Errorf("%d puts, done was called %d times", put.Load(), called.Load())
		}
		if sum := dirSize(t, dir); sum != r.Used() || sum > 1<<20 {
			t.Errorf("files take %d, used is %d", sum, r.Used())
		}
		if n := r.Failures(); n > 0 {
			t.Errorf("%d failures", n)
		}
		for _, f := range dirFiles(t, dir) {
			if strings.HasSuffix(f, tempSuffix) {
				t.Errorf("%s was left", f)
			}
		}
	})
}

// A chunk can be removed, and even written again, after the index has evicted it and before its file is deleted.
func TestDiskRemovalDuringEviction(t *testing.T) {
	t.Parallel()
	for _, isRewritten := range []bool{false, true} {
		dir, body := t.TempDir(), make([]byte, 3*diskBlock)
		var isDeleting atomic.Bool
		deleting, proceed := make(chan struct{}), make(chan struct{})
		r := startDisk(t, DiskOptions{Dir: dir, Limit: 1 << 20, Largest: 128 << 10}, func(d *Disk) { // one shard
			d.fs.remove = func(name string) error {
				if !isDeleting.Swap(true) {
					close(deleting)
					<-proceed
				}
				return os.Remove(name)
			}
		})
		first, second := diskMetaOf(1), diskMetaOf(2)
		r.mustWrite(first, 0, body)
		r.mustWrite(second, 0, body)
		r.eventually("both files are idle", func() bool {
			r.Disk.mu.Lock()
			defer r.Disk.mu.Unlock()
			return !r.find(first.ID, 0).busy && !r.find(second.ID, 0).busy
		})
		var eviction sync.WaitGroup
		eviction.Go(func() { r.shed(r.Used()) })
		<-deleting
		r.Remove(second.ID)
		r.eventually("the second file is deleted", func() bool { return r.NumLoaded() == 1 })
		files := 0
		if isRewritten {
			r.mustWrite(second, 0, body)
			files = 1
		}
		close(proceed)
		eviction.Wait()
		r.stop()
		if got, sum := len(dirFiles(t, dir)), dirSize(t, dir); got != files || sum != r.Used() {
			t.Errorf("rewritten %v: %d files take %d, used is %d", isRewritten, got, sum, r.Used())
		}
	}
}
