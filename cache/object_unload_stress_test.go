//go:build e2e

package cache

import (
	"path/filepath"
	"sync"
	"testing"

	"weir/cache/purge"
	"weir/proxy/proxytest"
)

// Concurrent lookups, unloads, purges and removals leave the table, the index and the directory consistent.
func TestConcurrentUnloadKeepsDiskConsistent(t *testing.T) {
	t.Parallel()
	const files = 64
	dir := t.TempDir()
	populateDisk(t, dir, files)
	r := startCacheWithStubs(t, dir, serveText("new!", "Cache-Control", "max-age=600"), func(o *Options) {
		o.Disk = 16 << 20
	})
	var all sync.WaitGroup
	for v := range 4 {
		all.Go(func() {
			for i := range 4 * files {
				switch path := pathOfStored(i * (2*v + 1) % files); {
				case v == 3 && i%16 == 0:
					r.purge(purge.Order{URL: path})
				case v == 2 && i%64 == 0:
					r.store.tiers.Disk.Remove(storedMeta(i).ID)
				default:
					if got := r.get(path); got.StatusCode != 200 || got.body != "body" && got.body != "new!" {
						t.Errorf("%s: %d %q", path, got.StatusCode, got.body)
					}
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { all.Wait(); close(done) }()
	for {
		r.unloadAll()
		select {
		case <-done:
			r.expectDiskConsistent()
			return
		default:
		}
	}
}

// expectDiskConsistent checks that the disk tier's counts match the files in its directory.
func (r *testCache) expectDiskConsistent() {
	r.t.Helper()
	d := r.store.tiers.Disk
	proxytest.WaitFor(r.t, "the counts match the files", func() bool {
		files, err := filepath.Glob(filepath.Join(d.Dir(), "??", "*"))
		// one file per object
		return err == nil && d.Used() == int64(len(files))*8<<10 && d.NumLoaded()+d.NumStubs() == len(files)
	})
}
