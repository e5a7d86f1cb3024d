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

// Who says who they are gets the range that they ask for, the first time too.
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
	inBubble(t, func(t bubble) { // an origin without ranges is asked once
		r := startCache(t, serveText("0123456789", "Accept-Ranges", "none", "Cache-Control", "private"))
		r.expect(r.get("/film.mp4", "Authorization", "me", "Range", "bytes=2-3"), 200, "0123456789", "")
		r.expectOriginRequests("", 1)
	})
}

// An origin in trouble is not asked by each of those who wait.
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

// A page may be public, and the session that comes with it its first viewer's.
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

// What is compressed is for those who can read it, whether the origin says so or not.
func TestCompressedWithoutVary(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			if !strings.Contains(req.Header.Get("Accept-Encoding"), "gzip") {
				io.WriteString(w, "hello") //nolint:errcheck // the edge sees it
				return
			}
			w.Header().Set("Content-Encoding", "gzip")
			z := gzip.NewWriter(w)
			io.WriteString(z, "hello") //nolint:errcheck // likewise
			z.Close()                  //nolint:errcheck // likewise
		})
		if got := r.get("/a.txt", "Accept-Encoding", "gzip"); got.Header.Get("Content-Encoding") != "gzip" {
			t.Errorf("who takes gzip gets %q", got.body)
		}
		r.expect(r.get("/a.txt"), 200, "hello", "")
		r.expect(r.get("/a.txt", "Accept-Encoding", "gzip"), 200, "*", "; hit")
	})
}

// A playlist for which there is too little memory reaches its viewer all the same.
func TestHugePlaylist(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		text := "#EXTM3U\n#EXT-X-TARGETDURATION:4\n" + strings.Repeat("#EXTINF:4,\na.ts\n", 50_000)
		r := startCache(t, serveText(text, "Cache-Control", "max-age=600", "Etag", `"a"`, "Accept-Ranges", "bytes"), func(o *Options) { o.Memory = 4 << 20 })
		for range 2 {
			r.expect(r.get("/a.m3u8"), 200, text, "")
		}
	})
}

// Events may be far apart.
func TestEventStreamHasNoIdleTimeout(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			w.Header().Set("Cache-Control", "no-cache")
			for range 2 {
				io.WriteString(w, "data: x\n\n")      //nolint:errcheck // the edge sees it
				http.NewResponseController(w).Flush() //nolint:errcheck // likewise
				time.Sleep(2 * testOptions().Timeout)
			}
		})
		r.expect(r.get("/events"), 200, "data: x\n\ndata: x\n\n", "")
	})
}
