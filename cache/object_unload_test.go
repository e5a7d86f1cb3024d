package cache

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"weir/cache/internal/purgelist"
	"weir/cache/internal/store"
	"weir/cache/purge"
	"weir/proxy/proxytest"
)

// startCacheWithStubs starts a cache on dir that keeps almost all objects as stubs, and waits for the scan.
func startCacheWithStubs(t *testing.T, dir string, serve http.HandlerFunc, change ...func(*Options)) *testCache {
	t.Helper()
	r := startCache(t, serve,
		append([]func(*Options){func(o *Options) { o.Dir, o.Disk, o.maxLoaded = dir, 64<<20, 1 }}, change...)...)
	<-r.store.tiers.Disk.Scanned()
	return r
}

func pathOfStored(i int) string { return storedMeta(i).Path }

// Objects that the scan keeps as stubs are counted, listed and served.
func TestStubsAreServed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	populateDisk(t, dir, 50)
	r := startCacheWithStubs(t, dir, http.NotFound).public()
	loaded, stubs := r.store.tiers.Disk.NumLoaded(), r.store.tiers.Disk.NumStubs()
	if loaded > 2 || loaded+stubs != 50 {
		t.Errorf("%d loaded objects and %d stubs, want at most 2 loaded and 50 in total", loaded, stubs)
	}
	if n := r.Status().(Status).Objects; n != 50 {
		t.Errorf("%d objects, want 50", n)
	}
	proxytest.WaitFor(t, "the listing is complete", func() bool { // on a busy machine, the listing may time out
		objects, more := r.ListObjects("/site/", 100)
		if !more && (len(objects) != 50 || objects[49].Disk != 4) {
			t.Fatalf("the listing has %d objects, the last one %+v", len(objects), objects[len(objects)-1])
		}
		return !more
	})
	var viewers sync.WaitGroup
	for i := range 100 {
		viewers.Go(func() { r.expect(r.get(pathOfStored(i%50)), 200, "body", "") })
	}
	viewers.Wait()
	r.expectOriginRequests("", 0)
	if stubs := r.store.tiers.Disk.NumStubs(); stubs != 0 {
		t.Errorf("%d stubs remain after all objects were requested", stubs)
	}
}

// A small RAM tier keeps the metadata of a small library, so that a disk hit does not have to read it again.
func TestSmallLibraryStaysLoaded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	populateDisk(t, dir, 1500)
	r := startCacheWithStubs(t, dir, http.NotFound, func(o *Options) { o.Memory, o.maxLoaded = 32<<20, 0 })
	r.store.unloadIdle(time.Now().Add(time.Hour))
	if stubs := r.store.tiers.Disk.NumStubs(); stubs != 0 {
		t.Errorf("%d objects are stubs", stubs)
	}
}

// unloadAll unloads every object on disk, as if it had been idle for an hour.
func (r *testCache) unloadAll() {
	r.emptyRAM()
	r.store.table.each(func(o *object) bool {
		o.Unload(time.Now().Add(time.Hour))
		return true
	})
}

// An object can be unloaded and loaded repeatedly without another origin request.
func TestObjectsUnloadAndReload(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		long := randomBytes(700 << 10)
		r := startCache(t, serveFile(long, `"l"`), func(o *Options) { o.Dir, o.Disk = t.TempDir(), 64<<20 })
		for range 3 {
			r.expect(r.get("/long.mp4"), 200, long, "")
			r.expect(r.get("/long.mp4?b=2&a=1"), 200, long, "")
			proxytest.WaitFor(t, "all objects are unloaded", func() bool {
				r.unloadAll()
				return r.store.tiers.Disk.NumLoaded() == 0 && r.store.tiers.Disk.NumStubs() == 2
			})
			if all := r.store.table.variants("/long.mp4"); len(all) > 0 {
				t.Errorf("the table still has %v", all)
			}
		}
		r.expect(r.get("/long.mp4", "Range", "bytes=300000-300009"), 206, long[300000:300010], "; hit")
		r.expectOriginRequests("", 2)
	})
}

// A purge by prefix or tag applies to unloaded objects immediately and after a restart, until the sweep has removed
// them.
func TestPurgeCoversStubs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	populateDisk(t, dir, 30)
	serve := serveText("new!", "Cache-Control", "max-age=600", "Surrogate-Key", "site")
	t.Run("before", func(t *testing.T) {
		r := startCacheWithStubs(t, dir, serve)
		r.purge(purge.Order{Tag: "tag7"})
		r.purge(purge.Order{Prefix: "/site/0000001", Soft: true})
		r.expect(r.get(pathOfStored(7)), 200, "new!", "fwd=uri-miss")
		r.expect(r.get(pathOfStored(17)), 200, "new!", "fwd=stale")
		r.expect(r.get(pathOfStored(8)), 200, "body", "; hit")
	})
	r := startCacheWithStubs(t, dir, serve)
	r.expect(r.get(pathOfStored(18)), 200, "new!", "fwd=stale")
	r.expect(r.get(pathOfStored(9)), 200, "body", "; hit")
	r.purge(purge.Order{Tag: "site"})
	proxytest.WaitFor(t, "the stubs and the purge file are removed", func() bool {
		_, err := os.Stat(filepath.Join(dir, "purges"))
		return r.store.tiers.Disk.NumStubs() == 0 && os.IsNotExist(err)
	})
}

// A directory that is mounted after the start is used, and the purges of both periods apply to it.
func TestLateDirectory(t *testing.T) {
	t.Parallel()
	disk, mount, link := t.TempDir(), filepath.Join(t.TempDir(), "mount"), filepath.Join(t.TempDir(), "link")
	populateDisk(t, disk, 3)
	proxytest.Must(t, store.Save(filepath.Join(disk, "purges"), []purge.Order{{Tag: "tag0", At: time.Now()}}))
	proxytest.Must(t, os.Symlink(mount, link))
	r := startCache(t, serveText("new!", "Cache-Control", "max-age=600"),
		func(o *Options) { o.Dir, o.Disk = link, 64<<20 })
	r.expect(r.get("/other.js"), 200, "new!", "fwd=uri-miss")
	r.purge(purge.Order{Tag: "tag1"})
	proxytest.WantDegraded(t, "before the mount", r.Ready(), "cache directory")

	proxytest.Must(t, os.Symlink(disk, mount))
	proxytest.WaitFor(t, "the scan", r.store.tiers.Disk.IsScanned)
	r.expect(r.get(pathOfStored(0)), 200, "new!", "")
	r.expect(r.get(pathOfStored(1)), 200, "new!", "")
	r.expect(r.get(pathOfStored(2)), 200, "body", "; hit")
}

// A restart before the sweep does not bring purged objects back.
func TestBansSurviveRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	populateDisk(t, dir, 3)
	before, err := purgelist.Load(purgelist.Config{File: filepath.Join(dir, "purges"), Save: store.Save})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 2 {
		if err := before.Add(purge.Order{Tag: fmt.Sprintf("tag%d", i), At: time.Now()}); err != nil {
			t.Fatal(err)
		}
	}
	r := startCacheWithStubs(t, dir, serveText("new!", "Cache-Control", "max-age=600"))
	r.expect(r.get(pathOfStored(0)), 200, "new!", "fwd=uri-miss")
	r.expect(r.get(pathOfStored(1)), 200, "new!", "fwd=uri-miss")
	r.expect(r.get(pathOfStored(2)), 200, "body", "; hit")
}

func TestPurgeThatCannotBeStoredFails(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	populateDisk(t, dir, 1)
	r := startCacheWithStubs(t, dir, serveText("new!", "Cache-Control", "max-age=600"))
	f := func(wantsError bool) {
		t.Helper()
		if _, err := r.Purge(t.Context(), []purge.Order{{Prefix: "/"}}); (err != nil) != wantsError {
			t.Errorf("got %v, want an error: %t", err, wantsError)
		}
	}
	obstacle := filepath.Join(dir, "purges")
	proxytest.Must(t, os.MkdirAll(filepath.Join(obstacle, "entry"), 0o700))
	f(true)
	r.expect(r.get(pathOfStored(0)), 200, "new!", "")
	proxytest.Must(t, os.RemoveAll(obstacle))
	f(false)
}

// A request that arrives while another one loads the stub must not take the object for one without a body.
func TestRequestsDuringStubLoadHit(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	populateDisk(t, dir, 1)
	r, path := startCacheWithStubs(t, dir, http.NotFound), pathOfStored(0)
	for range 200 {
		r.unloadAll()
		var loader sync.WaitGroup
		loader.Go(func() { r.store.loadStubs(path) })
		for len(r.store.table.variants(path)) == 0 {
			runtime.Gosched()
		}
		o, _ := r.store.findOrLoad(path, nil)
		stored := o.Usage().Disk
		loader.Wait()
		if stored == 0 {
			t.Fatal("the object is found before its chunks")
		}
	}
}
