package cache

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/cache/internal/originbody"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// faultyUpstream wraps an upstream so that it panics while armed: in RoundTrip if after is negative, otherwise once
// that many bytes of a response body have been read.
type faultyUpstream struct {
	proxy.Upstream
	after int64
	armed atomic.Bool
}

func (u *faultyUpstream) Fetch(req *http.Request, o proxy.FetchOptions) (*http.Response, error) {
	if !u.armed.Load() {
		return u.Upstream.Fetch(req, o)
	}
	if u.after < 0 {
		return nil, panicAfterDelay()
	}
	res, err := u.Upstream.Fetch(req, o)
	if err == nil {
		body := io.MultiReader(io.LimitReader(res.Body, u.after), panickingReader{})
		res.Body = originbody.ReadCloser{Reader: body, Closer: res.Body}
	}
	return res, err
}

type panickingReader struct{}

func (panickingReader) Read([]byte) (int, error) { return 0, panicAfterDelay() }

// panicAfterDelay first lets other requests join the fill.
func panicAfterDelay() error {
	time.Sleep(100 * time.Millisecond)
	panic("injected")
}

// startFaultyCache starts a cache with a disk tier and an unarmed faultyUpstream.
func startFaultyCache(
	t bubble, after int64, serve http.HandlerFunc,
) (*testCache, *faultyUpstream, *proxytest.PanicWatcher) {
	u, panics := &faultyUpstream{after: after}, proxytest.WatchPanics(t, proxy.ScopeFill)
	wrap := func(next proxy.Upstream) proxy.Upstream { u.Upstream = next; return u }
	r := startCacheWith(t, wrap, serve, func(o *Options) { o.Dir, o.Disk = t.TempDir(), 64<<20 })
	synctest.Wait() // until Run has read the logger and the scan has ended
	r.log = panics.Log
	return r, u, panics
}

func TestPanicEndsOnlyItsFill(t *testing.T) {
	f := func(name, path string, after int64, body string, header ...string) {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t bubble) {
				serve := serveWithoutRanges(body, false) // without ranges, or readers would fetch the rest in slices
				if len(header) > 0 {
					serve = serveFile(body, `"a"`)
				}
				r, u, panics := startFaultyCache(t, after, serve)
				u.armed.Store(true)
				var viewers sync.WaitGroup
				for range 5 {
					viewers.Go(func() {
						if got := r.try("GET", path, header...); got.err == nil && got.StatusCode < 500 {
							t.Errorf("got %d with %d bytes, want an error", got.StatusCode, len(got.body))
						}
					})
				}
				viewers.Wait()
				panics.Expect("panicAfterDelay")
				synctest.Wait()
				if ram, disk := r.store.tiers.RAM.Used(), r.store.tiers.Disk.Used(); ram != 0 || disk != 0 {
					t.Errorf("%d bytes remain in RAM and %d on disk, want none", ram, disk)
				}
				r.Ping()
				u.armed.Store(false)
				r.expect(r.get(path), 200, body, "stored")
			})
		})
	}
	f("before the header", "/a.mp4", -1, "body")
	f("in the body", "/a.mp4", 300_000, randomBytes(600_000))
	f("in a playlist", "/a.m3u8", 10, "#EXTM3U\n#EXT-X-TARGETDURATION:6\n#EXTINF:6,\n1.ts\n")
	f("in the first slice", "/a.mp4", 10, randomBytes(3<<20), "Range", "bytes=0-99")
}

func TestPanicInSliceFill(t *testing.T) {
	inBubble(t, func(t bubble) {
		body := randomBytes(3 << 20)
		r, u, panics := startFaultyCache(t, -1, serveFile(body, `"a"`))
		r.expect(r.get("/a.mp4", "Range", "bytes=0-9"), 206, body[:10], "stored")
		u.armed.Store(true)
		r.expect(r.get("/a.mp4", "Range", "bytes=2500000-2500009"), 502, "*", "")
		panics.Expect("readRange")
		u.armed.Store(false)
		r.expect(r.get("/a.mp4"), 200, body, "")
	})
}

func TestPanicInBackgroundRevalidation(t *testing.T) {
	inBubble(t, func(t bubble) {
		r, u, panics := startFaultyCache(t, -1,
			serveText("x", "Cache-Control", "max-age=0, stale-while-revalidate=600"))
		r.get("/a.txt")
		u.armed.Store(true)
		r.expect(r.get("/a.txt"), 200, "x", "detail=stale")
		panics.Expect("panicAfterDelay")
		u.armed.Store(false)
		r.expect(r.get("/a.txt", "Cache-Control", "no-cache"), 200, "x", "stored")
	})
}

func TestPanicInPrefetch(t *testing.T) {
	inBubble(t, func(t bubble) {
		r, u, panics := startFaultyCache(t, -1, newLiveOrigin(10).ServeHTTP)
		r.get("/live/seg10.ts")
		r.get("/live/index.m3u8")
		time.Sleep(time.Second) // an object triggers a prefetch once a second at most
		u.armed.Store(true)
		r.expect(r.get("/live/seg10.ts"), 200, "*", "; hit")
		panics.Expect("panicAfterDelay")
		u.armed.Store(false)
		r.expect(r.get("/live/seg11.ts"), 200, "segment 11 of epoch one", "stored")
	})
}

type panickingWriter struct{ http.ResponseWriter }

func (panickingWriter) Write([]byte) (int, error) { panic("injected") }

func TestPanicInResponseReleasesObject(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveFile("body", `"a"`))
		r.get("/a.mp4")
		func() {
			defer func() { _ = recover() }() // as net/http does
			r.ServeHTTP(panickingWriter{httptest.NewRecorder()}, httptest.NewRequest("GET", "/a.mp4", nil))
			t.Error("no panic")
		}()
		r.emptyRAM()
	})
}

// serveWithoutRanges serves body without range support and, if the flag is set, without Content-Length.
func serveWithoutRanges(body string, sliceable bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		if !sliceable {
			w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		}
		for left := body; left != ""; {
			n, _ := io.WriteString(w, left[:min(len(left), 100_000)])
			left = left[n:]
			if n == 0 || http.NewResponseController(w).Flush() != nil {
				return
			}
		}
	}
}
