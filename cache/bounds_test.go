package cache

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/cache/internal/originbody"
	"weir/cache/internal/rules"
	"weir/proxy/sys/hashlru"
)

func TestRangeOfHugeObjectTakesLittleMemory(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		const size = 1 << 60
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			specs, _ := rules.ParseRange(req.Header.Get("Range"))
			s := rules.ByteRange(specs[0])
			w.Header().Set("Etag", `"a"`)
			w.Header().Set("Cache-Control", "max-age=600")
			w.Header().Set("Content-Range", rules.ContentRange(s, size))
			w.WriteHeader(http.StatusPartialContent)
			_, _ = w.Write(make([]byte, s.To-s.From))
		})
		for _, status := range []string{"stored", "; hit"} {
			r.expect(r.get("/a.mp4", "Range", rangeHeader(rules.ByteRange{From: 1 << 50, To: 1<<50 + 2})), 206,
				"\x00\x00", status)
		}
	})
}

func TestUncacheableMarksAreBounded(t *testing.T) {
	table, until := newObjectTable(), time.Now().Add(time.Hour)
	for i := range 100 {
		id := fmt.Sprint("/a?", i, strings.Repeat("x", 10_000))
		table.update(id, func(e *tableEntry) { e.uncacheableUntil = until })
		if _, got := table.find(id, nil); !got.Equal(until) {
			t.Fatalf("the newest mark is %v, want %v", got, until)
		}
		if n := len(table.shard(id).entries); n*10_000 > maxMarkedBytes {
			t.Fatalf("%d entries of 10 kB in one shard", n)
		}
	}
}

func TestPendingFillsAreBounded(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			time.Sleep(time.Second)
			serveText("x", "Cache-Control", "max-age=600")(w, req)
		})
		r.store.table.pending.Store(maxPendingFills - 1)
		var viewers sync.WaitGroup
		for range 2 { // the first starts the last fill, and the second joins it
			viewers.Go(func() { r.expect(r.get("/a.txt"), 200, "x", "stored") })
			synctest.Wait()
		}
		r.expect(r.get("/b.txt"), 200, "x", "fwd=miss")
		viewers.Wait()
		r.expectOriginRequests("/a.txt", 1)
		r.expect(r.get("/b.txt"), 200, "x", "stored")
		if n := r.store.table.pending.Load(); n != maxPendingFills-1 {
			t.Errorf("%d fills are pending, want %d", n, maxPendingFills-1)
		}
	})
}

func TestPlaylistBuffersAreBounded(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		const short = "#EXTM3U\n#EXT-X-TARGETDURATION:4\n"
		long := short + strings.Repeat("#\n", originbody.SmallBuffer)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText(map[string]string{"/short.m3u8": short, "/long.m3u8": long}[req.URL.Path])(w, req)
		})
		r.buffers.Used.Add(originbody.MaxBuffering)
		r.expect(r.get("/short.m3u8"), 200, short, "stored")
		r.expect(r.get("/long.m3u8"), 502, "*", "")
		if n := r.buffers.Used.Add(-originbody.MaxBuffering); n != 0 {
			t.Errorf("%d bytes are still counted", n)
		}
		r.expect(r.get("/long.m3u8"), 200, long, "stored")
	})
}

func TestVariantsAreBoundedAndCounted(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("x", "Cache-Control", "max-age=600", "Vary", "Accept")).withoutViewer()
		for i := range maxVariants + 3 {
			r.get("/a.txt", "Accept", fmt.Sprint(i, strings.Repeat("x", 30_000)))
		}
		if n := len(r.store.table.variants("/a.txt")); n != maxVariants {
			t.Errorf("%d variants, want %d", n, maxVariants)
		}
		if used := r.store.tiers.RAM.Used(); used < maxVariants*30_000 {
			t.Errorf("%d bytes are counted for %d request headers of 30 kB", used, maxVariants)
		}
	})
}

func TestHashedLRUIsBounded(t *testing.T) {
	l := hashlru.New[string, int](4)
	for i := range 5 {
		l.Add(fmt.Sprint(i), i)
	}
	_, oldest := l.Get("0")
	if newest, _ := l.Get("4"); l.Len() != 4 || oldest || newest != 4 {
		t.Errorf("%d entries, oldest present: %v, newest %d", l.Len(), oldest, newest)
	}
}
