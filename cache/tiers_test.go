package cache

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"net/http"

	"weir/cache/purge"
	"weir/proxy/proxytest"
)

// isOnDisk reports whether a variant of path is completely on disk.
func (r *testCache) isOnDisk(path string) bool {
	for _, o := range r.store.table.variants(path) {
		if s := o.status(o.meta.Load(), time.Now()); s.Disk >= s.Size {
			return true
		}
	}
	return false
}

// Cached objects are served from disk after a restart.
func TestDiskSurvivesRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	disk := func(o *Options) { o.Dir, o.Disk = dir, 64<<20 }
	long, short := randomBytes(3<<20+5), "hello"
	serve := func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/short.txt" {
			serveText(short, "Cache-Control", "max-age=600", "Etag", `"s"`)(w, req)
			return
		}
		serveFile(long, `"l"`)(w, req)
	}
	allOnDisk := func(r *testCache) bool {
		sliced, _ := r.ListObjects("/sliced.mp4", 1)
		return r.isOnDisk("/long.mp4") && r.isOnDisk("/short.txt") && len(sliced) == 1 && sliced[0].Disk > 0
	}
	t.Run("before", func(t *testing.T) {
		r := startCache(t, serve, disk)
		r.get("/long.mp4")
		r.get("/short.txt")
		r.get("/sliced.mp4", "Range", "bytes=2000000-2000009")
		proxytest.WaitFor(t, "all is on disk", func() bool { return allOnDisk(r) })
	})
	r := startCache(t, serve, disk)
	proxytest.WaitFor(t, "the scan is complete", func() bool { return allOnDisk(r) })
	r.expect(r.get("/long.mp4"), 200, long, "; hit")
	r.expect(r.get("/long.mp4", "Range", "bytes=1048570-1048580"), 206, long[1048570:1048581], "; hit")
	r.expect(r.get("/short.txt"), 200, short, "; hit")
	r.expect(r.get("/sliced.mp4", "Range", "bytes=2000000-2000009"), 206, long[2000000:2000010], "; hit")
	r.expectOriginRequests("", 0)
}

// Objects that were evicted from RAM are served from disk.
func TestMoreThanRAM(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		bodies := map[string]string{}
		for _, name := range []string{"/a.mp4", "/b.mp4", "/c.mp4", "/d.mp4"} {
			bodies[name] = strings.Repeat(name[1:2], 700<<10)
		}
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveFile(bodies[req.URL.Path], `"`+req.URL.Path+`"`)(w, req)
		},
			func(o *Options) { o.Memory, o.Dir, o.Disk, o.Slice = 4<<20, t.TempDir(), 64<<20, 256<<10 })
		names := []string{"/a.mp4", "/b.mp4", "/c.mp4", "/d.mp4"}
		for range 3 {
			for _, name := range names {
				r.expect(r.get(name), 200, bodies[name], "")
				proxytest.WaitFor(t, name+" is on disk", func() bool { return r.isOnDisk(name) })
			}
		}
		r.expectOriginRequests("", 4)
		r.emptyRAM()
		for _, name := range names {
			r.expect(r.get(name), 200, bodies[name], "; hit")
		}
		r.expectOriginRequests("", 4)
		if r.metrics.fromDisk.Load() == 0 {
			t.Error("nothing came from disk")
		}
	})
}

func TestPurge(t *testing.T) {
	t.Parallel()
	var version atomic.Int64
	r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
		serveText("v"+string(rune('0'+version.Load())), "Cache-Control", "max-age=600", "Surrogate-Key", "news sport",
			"Vary", "Accept-Language")(w, req)
	})
	get := func(path, body, status string) {
		t.Helper()
		r.expect(r.get(path), 200, body, status)
	}
	for _, path := range []string{"/x/a.txt", "/x/b.txt", "/y/a.txt"} {
		get(path, "v0", "stored")
	}
	version.Store(1)
	f := func(p purge.Order, want int) {
		t.Helper()
		if n := r.purge(p); n != want {
			t.Errorf("%+v: %d purged, want %d", p, n, want)
		}
	}
	f(purge.Order{URL: "/x/a.txt?utm_source=x"}, 1)
	get("/x/a.txt", "v1", "fwd=uri-miss")
	get("/x/b.txt", "v0", "; hit")
	f(purge.Order{Prefix: "/x/", Soft: true}, 2)
	get("/x/b.txt", "v1", "fwd=stale")
	get("/y/a.txt", "v0", "; hit")
	f(purge.Order{Tag: "sport"}, 3)
	f(purge.Order{Tag: "sport"}, 0)
	get("/y/a.txt", "v1", "fwd=uri-miss")
}

// A purge also applies to a fill that started before it.
func TestPurgeCoversFillInFlight(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		release := make(chan struct{})
		var n atomic.Int32
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			body := "old"
			if n.Add(1) > 1 {
				body = "new"
			}
			<-release
			serveText(body, "Cache-Control", "max-age=600")(w, req)
		})
		got := make(chan testResponse)
		go func() { got <- r.get("/a.txt") }()
		proxytest.WaitFor(t, "the origin gets a request", func() bool { return n.Load() == 1 })
		r.purge(purge.Order{Prefix: "/"})
		close(release)
		if first := <-got; first.StatusCode != 200 || first.err != nil { // either version is correct for this request
			t.Errorf("the request from before the purge got %d, %v", first.StatusCode, first.err)
		}
		r.expect(r.get("/a.txt"), 200, "new", "")
	})
}

// While no RAM is available, every request is served, and nothing is stored.
func TestPassThroughWhileRAMIsPinned(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		long := randomBytes(3 << 20)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			switch req.URL.Path {
			case "/live/index.m3u8":
				newLiveOrigin(1).ServeHTTP(w, req)
			case "/long.mp4":
				serveFile(long, `"a"`)(w, req)
			default:
				serveText("hello", "Cache-Control", "max-age=600")(w, req)
			}
		})
		r.store.tiers.RAM.Patience = time.Millisecond
		r.get("/long.mp4", "Range", "bytes=1048570-1048575") // the end of the slice, so that its fill has finished
		proxytest.WaitFor(t, "the RAM tier is empty", func() bool {
			r.store.tiers.RAM.Yield(2 * r.store.tiers.RAM.Limit())
			return r.store.tiers.RAM.Used() == 0
		})
		r.expect(r.get("/long.mp4", "Range", "bytes=2500000-2500009"), 206, long[2500000:2500010], "fwd-status=206")
		r.expect(r.get("/long.mp4", "Range", "bytes=0-9"), 206, long[:10], "fwd-status=206")
		for range 2 {
			r.expect(r.get("/a.txt"), 200, "hello", "fwd-status=200")
			r.expect(r.get("/live/index.m3u8"), 200, "*", "fwd-status=200")
		}
		if n := r.metrics.stored.Load(); n != 1 {
			t.Errorf("%d objects stored, want none but the first", n)
		}
		r.store.tiers.RAM.Yield(0)
		r.get("/a.txt") // clears the uncacheable mark
		r.get("/a.txt")
		r.expect(r.get("/a.txt"), 200, "hello", "; hit")
	})
}

// With -cache.memory 0, every request is proxied.
func TestNoMemory(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("hello", "Cache-Control", "max-age=600"), func(o *Options) { o.Memory = 0 })
		r.expect(r.get("/a.ts"), 200, "hello", "fwd=")
		r.expect(r.get("/a.ts"), 200, "hello", "fwd=")
		r.expectOriginRequests("", 2)
		if err := r.Ready(); err != nil {
			t.Error(err)
		}
	})
}

// A reader can finish an object from disk after that object is purged.
func TestReaderOutlivesPurge(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		const short = "what is read back into RAM as it is short"
		r := startCache(t, serveText(short, "Cache-Control", "max-age=600", "Etag", `"s"`), func(o *Options) {
			o.Dir, o.Disk = t.TempDir(), 16<<20
		})
		r.get("/short.txt")
		proxytest.WaitFor(t, "it is on disk", func() bool { return r.isOnDisk("/short.txt") })
		o := r.store.table.variants("/short.txt")[0]
		r.emptyRAM()
		reader := o.NewReader(0, -1)
		defer reader.Close()
		o.Invalidate()
		ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
		defer cancel()
		done := make(chan string)
		go func() {
			p, err := reader.Next(ctx)
			got := fmt.Sprintf("%s %v", p.Bytes, err)
			p.Close()
			done <- got
		}()
		select {
		case got := <-done:
			if got != short+" <nil>" {
				t.Errorf("read %q", got)
			}
		case <-ctx.Done():
			t.Fatal("reads the disk again and again")
		}
	})
}

// Bytes count as disk bytes on the read that loads them into RAM, and as RAM bytes afterwards.
func TestTiersAreCounted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	disk := func(o *Options) { o.Dir, o.Disk = dir, 64<<20 }
	long := randomBytes(1 << 20)
	serve := func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/short.txt" {
			serveText("hello", "Cache-Control", "max-age=600", "Etag", `"s"`)(w, req)
			return
		}
		serveFile(long, `"l"`)(w, req)
	}
	t.Run("before", func(t *testing.T) {
		r := startCache(t, serve, disk)
		for _, name := range []string{"/short.txt", "/long.mp4"} {
			r.get(name)
			proxytest.WaitFor(t, name+" is on disk", func() bool { return r.isOnDisk(name) })
		}
		proxytest.WaitFor(t, "all bytes are counted as served from RAM", func() bool {
			return r.metrics.fromRAM.Load() == 5+(1<<20)
		})
		if d, n := r.metrics.fromDisk.Load(), r.metrics.stored.Load(); d != 0 || n != 2 {
			t.Errorf("%d bytes of disk, %d stored", d, n)
		}
	})
	r := startCache(t, serve, disk)
	f := func(name string, disk, ram uint64) {
		t.Helper()
		proxytest.WaitFor(t, name+" is loaded", func() bool { return r.isOnDisk(name) })
		d, m := r.metrics.fromDisk.Load(), r.metrics.fromRAM.Load()
		r.get(name)
		proxytest.WaitFor(t, fmt.Sprintf("%s: %d bytes of disk and %d of RAM", name, disk, ram), func() bool {
			return r.metrics.fromDisk.Load()-d == disk && r.metrics.fromRAM.Load()-m == ram
		})
	}
	f("/short.txt", 5, 0)
	f("/short.txt", 0, 5)
	f("/long.mp4", 1<<20, 0)
}

// A truncated fill is not counted as stored.
func TestBrokenFillIsNotStored(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			w.Header().Set("Content-Length", "1000000")
			w.Write(make([]byte, 100_000)) //nolint:errcheck // the client sees a failed write
			panic(http.ErrAbortHandler)
		})
		r.get("/a.mp4")
		proxytest.WaitFor(t, "the failure is counted", func() bool { return r.metrics.failures.Load() == 1 })
		if n := r.metrics.stored.Load(); n != 0 {
			t.Errorf("%d stored", n)
		}
	})
}

// An older upper tier responds with a blank 200 to a request that its drain cancels.
func TestBlankSegmentIsNotStored(t *testing.T) {
	var isDraining atomic.Bool
	isDraining.Store(true)
	r := startCache(t, func(w http.ResponseWriter, _ *http.Request) {
		if !isDraining.Swap(false) {
			w.Write([]byte("segment")) //nolint:errcheck // the client reports it
		}
	})
	r.expect(r.get("/a/1.m4s"), 200, "segment", "fwd=uri-miss")
	r.expect(r.get("/a/1.m4s"), 200, "segment", "stored")
}
