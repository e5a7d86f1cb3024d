package cache

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// A request with credentials gets the range that it requested, even on a miss.
func TestRangeWithCredentials(t *testing.T) {
	t.Parallel()
	f := func(path, header string) {
		t.Helper()
		inBubble(t, func(t bubble) {
			r := startCache(t, serveFile("0123456789", `"a"`))
			r.expect(r.get(path, header, "me", "Range", "bytes=2-3"), 206, "23", "")
			r.expect(r.get(path, header, "me", "Range", "bytes=0-"), 206, "0123456789", "")
		})
	}
	f("/stream?id=5", "Cookie")
	f("/film.mp4", "Authorization")
	inBubble(t, func(t bubble) { // an origin without range support gets one request
		r := startCache(t, serveText("0123456789", "Accept-Ranges", "none", "Cache-Control", "private"))
		r.expect(r.get("/film.mp4", "Authorization", "me", "Range", "bytes=2-3"), 200, "0123456789", "")
		r.expectOriginRequests("", 1)
	})
}

// When a fill gets a 5xx, its waiters do not each retry the origin.
func TestOrigin5xxFailsAllWaiters(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(100 * time.Millisecond)
			w.Header().Set("Cache-Control", "no-store")
			w.WriteHeader(http.StatusServiceUnavailable)
		})
		var viewers sync.WaitGroup
		for range 20 {
			viewers.Go(func() {
				if got := r.get("/api/now"); got.StatusCode < 500 {
					t.Errorf("got %d", got.StatusCode)
				}
			})
		}
		viewers.Wait()
		r.expectOriginRequests("", 1)
	})
}

// A public page with Set-Cookie is not shared, because the cookie belongs to one viewer.
func TestSetCookieOfPublicPageIsNotShared(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		n := 0
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			n++
			serveText("hello", "Cache-Control", "public, max-age=600", "Set-Cookie", fmt.Sprint("session=", n))(w, req)
		})
		for want := 1; want < 3; want++ {
			if got := r.get("/a.txt").Header.Get("Set-Cookie"); got != fmt.Sprint("session=", want) {
				t.Errorf("viewer %d has %s", want, got)
			}
		}
	})
}

// A compressed response varies by Accept-Encoding even if the origin omits Vary.
func TestCompressedWithoutVary(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			if !strings.Contains(req.Header.Get("Accept-Encoding"), "gzip") {
				io.WriteString(w, "hello") //nolint:errcheck // the cache sees a failed write
				return
			}
			w.Header().Set("Content-Encoding", "gzip")
			z := gzip.NewWriter(w)
			io.WriteString(z, "hello") //nolint:errcheck // the cache sees a failed write
			z.Close()                  //nolint:errcheck // the cache sees a failed write
		})
		if got := r.get("/a.txt", "Accept-Encoding", "gzip"); got.Header.Get("Content-Encoding") != "gzip" {
			t.Errorf("a client that accepts gzip got %q", got.body)
		}
		r.expect(r.get("/a.txt"), 200, "hello", "")
		r.expect(r.get("/a.txt", "Accept-Encoding", "gzip"), 200, "*", "; hit")
	})
}

// A playlist that is too large for the RAM tier still reaches the viewer.
func TestHugePlaylist(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		text := "#EXTM3U\n#EXT-X-TARGETDURATION:4\n" + strings.Repeat("#EXTINF:4,\na.ts\n", 50_000)
		r := startCache(t, serveText(text, "Cache-Control", "max-age=600", "Etag", `"a"`, "Accept-Ranges", "bytes"),
			func(o *Options) { o.Memory = 4 << 20 })
		for range 2 {
			r.expect(r.get("/a.m3u8"), 200, text, "")
		}
	})
}

// Server-sent events may be further apart than -cache.timeout.
func TestEventStreamHasNoIdleTimeout(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			w.Header().Set("Cache-Control", "no-cache")
			for range 2 {
				io.WriteString(w, "data: x\n\n")      //nolint:errcheck // the cache sees a failed write
				http.NewResponseController(w).Flush() //nolint:errcheck // the cache sees a failed write
				time.Sleep(2 * testOptions().Timeout)
			}
		})
		r.expect(r.get("/events"), 200, "data: x\n\ndata: x\n\n", "")
	})
}
