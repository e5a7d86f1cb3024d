package cache

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/cache/internal/store"
)

// A response that is a playlist by its Content-Type or first line gets a playlist's lifetime, regardless of its name
// and of no-cache.
func TestPlaylistIsDetectedByTypeOrContent(t *testing.T) {
	const hls = "#EXTM3U\n#EXT-X-TARGETDURATION:6\n#EXTINF:6,\n1.ts\n"
	const mpd = `<?xml version="1.0"?><MPD type="dynamic" minimumUpdatePeriod="PT4S"><Period/></MPD>`
	f := func(path, text string, headers ...string) {
		t.Helper()
		forEachPlayer(t, func(t bubble) {
			r := startCache(t, serveText(text, append(headers, "Cache-Control", "no-cache")...))
			r.expect(r.do("GET", path, "Accept-Encoding", "gzip"), 200, "*", "stored") // a personal fill
			for i := range 5 {
				r.expect(r.getAs(i, path, "Accept-Encoding", "gzip"), 200, "*", "")
			}
			r.expectOriginRequests(path, 1+1)
			time.Sleep(3 * time.Second)
			r.get(path)
			r.expectOriginRequests(path, 1+2)
		})
	}
	f("/live/7/playlist", hls, "Content-Type", "application/vnd.apple.mpegurl")
	f("/live/7/playlist", hls, "Content-Type", "text/plain")
	f("/live.php", hls, "Content-Type", "text/html; charset=UTF-8")
	f("/live/", hls, "Content-Type", "application/octet-stream")
	f("/live.php", gzipString(hls), "Content-Type", "text/html", "Content-Encoding", "gzip", "Vary", "Accept-Encoding")
	f("/live/7/manifest", mpd, "Content-Type", "application/dash+xml")
	f("/live/7/manifest", mpd, "Content-Type", "text/xml")
}

// A playlist in a content encoding that the edge cannot decode is requested again without that encoding.
func TestUndecodablePlaylistIsRefetched(t *testing.T) {
	t.Parallel()
	forEachPlayer(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			coding, _, _ := strings.Cut(req.Header.Get("Accept-Encoding"), ",") // the first accepted encoding
			text := "#EXTM3U\n#EXT-X-TARGETDURATION:6\n#EXTINF:6,\n1.ts\n"
			if coding == "gzip" {
				text = gzipString(text)
			}
			serveText(text, "Content-Type", "application/vnd.apple.mpegurl", "Cache-Control", "no-cache",
				"Content-Encoding", coding, "Vary", "Accept-Encoding")(w, req)
		}).withoutViewer()
		for range 5 {
			if got := r.get("/live/7/playlist", "Accept-Encoding",
				"gzip, br"); !strings.HasPrefix(got.body, "#EXTM3U") || got.Header.Get("Content-Encoding") != "" {
				t.Errorf("%d %q, %v", got.StatusCode, got.body, got.Header)
			}
		}
		r.expectOriginRequests("", 2)
	})
}

// Sniffing for playlists does not alter other responses.
func TestOtherTextPassesUnchanged(t *testing.T) {
	t.Parallel()
	forEachPlayer(t, func(t bubble) {
		f := func(body string, headers ...string) {
			t.Helper()
			r := startCache(t, serveText(body, append(headers, "Cache-Control", "max-age=60")...))
			for _, status := range []string{"stored", "; hit"} {
				got := r.get("/a", "Accept-Encoding", "gzip")
				r.expect(got, 200, body, status)
				if coding := len(headers) > 2; coding != (got.Header.Get("Content-Encoding") == "gzip") {
					t.Errorf("%q: Content-Encoding %q", headers, got.Header.Get("Content-Encoding"))
				}
			}
		}
		f("hello", "Content-Type", "text/plain")
		f("", "Content-Type", "text/plain")
		f("<html>"+strings.Repeat("x", 1<<20), "Content-Type", "text/html")
		f(gzipString("hello"), "Content-Type", "text/plain", "Content-Encoding", "gzip")
		f("#EXTM3U\n#EXTINF:-1,Radio\nhttp://radio.example/\n", "Content-Type", "text/plain")
	})
}

// Absolute URIs on the viewer's own host belong to the stream and are prefetched; those on other hosts are not.
func TestAbsoluteURIsOfOwnHostArePrefetched(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText("#EXTM3U\n#EXT-X-TARGETDURATION:6\n#EXTINF:6,\nhttps://tv.example/live/1.ts\n#EXTINF:6,\n"+
				"https://tv.example/live/2.ts\n#EXTINF:6,\nhttps://cdn.example/live/3.ts\n")(w, req)
		})
		r.get("/live/i.m3u8", "Host", "tv.example")
		for n := 1; n < 3; n++ {
			r.get(fmt.Sprintf("/live/%d.ts", n), "Host", "tv.example")
			synctest.Wait()
		}
		r.expectOriginRequests("/live/2.ts", 1)
		r.expectOriginRequests("/live/3.ts", 0)
		if of := r.live.Streams.Lookup("/live/2.ts"); of == nil {
			t.Error("the segment is not tracked")
		}
	})
}

// Blocking reloads work for playlists without an .m3u8 extension.
func TestBlockingReloadOfAnyName(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		var parts atomic.Int64
		parts.Store(5)
		wake := sync.NewCond(&sync.Mutex{})
		r := startCache(t, lowLatencyOrigin(&parts, wake), func(o *Options) { o.Prefetch = 0 }).withoutViewer()
		r.get("/live/ll.php")
		time.AfterFunc(time.Second, func() {
			wake.L.Lock()
			parts.Store(6)
			wake.L.Unlock()
			wake.Broadcast()
		})
		if got := r.get("/live/ll.php?_HLS_msn=2&_HLS_part=1"); !strings.Contains(got.body, "part5.mp4") {
			t.Errorf("the playlist lacks the requested part:\n%s", got.body)
		}
		if got := r.get("/live/ll.php"); !strings.Contains(got.body, "part5.mp4") {
			t.Errorf("an older playlist than others have:\n%s", got.body)
		}
		r.expectOriginRequests("", 2)
	})
}

// A slow origin clock shortens only the lifetimes that the origin sets (RFC 9111 §4.2.3), not those that the edge
// chooses.
func TestOriginClockSkew(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Date", time.Now().Add(-5*time.Minute).UTC().Format(http.TimeFormat))
			switch req.URL.Path {
			case "/live/i.m3u8":
				serveText("#EXTM3U\n#EXT-X-TARGETDURATION:6\n#EXTINF:6,\n1.ts\n", "Cache-Control", "no-cache")(w, req)
			case "/live/i.mpd":
				serveText(`<MPD type="dynamic" minimumUpdatePeriod="PT4S"/>`)(w, req)
			case "/live/none.ts":
				http.NotFound(w, req)
			case "/live/60.ts":
				serveText("x", "Cache-Control", "max-age=60")(w, req)
			default:
				serveText("x")(w, req)
			}
		})
		f := func(path string, requests int) {
			t.Helper()
			for range 5 {
				r.get(path)
			}
			r.expectOriginRequests(path, requests)
		}
		f("/live/i.m3u8", 1)
		f("/live/i.mpd", 1)
		f("/live/1.ts", 1)
		f("/live/none.ts", 2) // the first viewer's own, and the shared one
		gets := 5
		if t.player.startsWith("GET") {
			gets *= 2
		}
		f("/live/60.ts", gets)
	})
}

// A single viewer waits for a fresh live playlist instead of getting the stale one, unless the origin is slow.
func TestSingleViewerGetsNewestPlaylist(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		l := newLiveOrigin(10)
		var slow atomic.Bool
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if slow.Load() {
				time.Sleep(5 * time.Second)
			}
			l.ServeHTTP(w, req)
		}, func(o *Options) { o.Prefetch = 0 })
		r.get("/live/index.m3u8")
		for n := int64(11); n < 15; n++ {
			l.first.Store(n)
			time.Sleep(time.Second)
			if got := r.get("/live/index.m3u8"); !strings.Contains(got.body, fmt.Sprintf("seg%d.ts", n+2)) {
				t.Errorf("segment %d is there, and not in\n%s", n+2, got.body)
			}
		}
		if t.player.revalidates() || t.player.startsWith("GET") || t.player.startsWith("HEAD") {
			return // it accepts no stale playlist, or would wait twice
		}
		slow.Store(true)
		time.Sleep(time.Second)
		start := time.Now()
		r.expect(r.get("/live/index.m3u8"), 200, "*", "detail=stale")
		if waited := time.Since(start); waited > staleWait {
			t.Errorf("a viewer waits for %v", waited)
		}
	})
}

// While an origin hangs, each playlist arrives after the hedge delay: already stale, and just as the wait for it ends.
// A viewer whose stale copy it replaces at that moment does not wait again.
func TestViewerWaitsForPlaylistOnce(t *testing.T) {
	inBubble(t, func(t bubble) {
		l, began := newLiveOrigin(10), time.Now()
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			time.Sleep(staleWait)
			l.first.Store(10 + int64(time.Since(began)/time.Second))
			l.ServeHTTP(w, req)
		}, func(o *Options) { o.Prefetch = 0 })
		for range 20 { // repeat, because the timers of a round fire in any order
			start := time.Now()
			var viewers sync.WaitGroup
			for range 20 {
				viewers.Go(func() { r.expect(r.get("/live/index.m3u8"), 200, "*", "") })
			}
			viewers.Wait()
			if waited := time.Since(start); waited > staleWait {
				t.Errorf("a viewer waits for %v", waited)
			}
		}
		time.Sleep(staleWait) // lets the last fill end
	})
}

func gzipString(text string) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	io.WriteString(z, text)
	z.Close()
	return b.String()
}

// A long playlist is fetched once, compressed once, and served compressed to clients that accept gzip.
func TestLongPlaylistIsCompressed(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		text := "#EXTM3U\n#EXT-X-TARGETDURATION:4\n"
		for n := range 2000 {
			text += fmt.Sprintf("#EXTINF:4,\nsegment-%d.ts\n", n)
		}
		text += "#EXT-X-ENDLIST\n"
		r := startCache(t, serveText(text, "Etag", `"a"`, "Cache-Control", "max-age=600"))
		var before *store.Chunk
		for range 3 {
			got := r.get("/film.m3u8", "Accept-Encoding", "gzip, br")
			z, err := gzip.NewReader(strings.NewReader(got.body))
			if err != nil {
				t.Fatalf("%v: %v", err, got.Header)
			}
			if back, err := io.ReadAll(z); string(back) != text || err != nil || len(got.body) > len(text)/5 {
				t.Errorf("%d bytes of %d, %v", len(got.body), len(text), err)
			}
			if h := got.Header; h.Get("Content-Encoding") != "gzip" || h.Get("Vary") != "Accept-Encoding" ||
				h.Get("Etag") != `W/"a"` {
				t.Errorf("headers: %v", h)
			}
			gzipped := r.store.table.variants("/film.m3u8")[0].Gzipped(t.Context())
			gzipped.Unpin()
			if before != nil && gzipped != before {
				t.Error("it is compressed again")
			}
			before = gzipped
		}
		r.expect(r.get("/film.m3u8", "Accept-Encoding", "gzip", "If-None-Match", `W/"a"`), 304, "", "; hit")
		r.expect(r.get("/film.m3u8", "Accept-Encoding", "gzip", "Range", "bytes=0-6"), 206, "#EXTM3U", "; hit")
		got := r.get("/film.m3u8")
		r.expect(got, 200, text, "; hit")
		if got.Header.Get("Vary") != "Accept-Encoding" || got.Header.Get("Etag") != `"a"` {
			t.Errorf("headers of the uncompressed response: %v", got.Header)
		}
		if res, body := r.fastHit("/film.m3u8", false); body != text || res.Header.Get("Vary") != "Accept-Encoding" {
			t.Errorf("the fast path sends %d of %d bytes to a client without gzip: %v", len(body), len(text), res)
		}
		r.expectOriginRequests("", 1)

		r = startCache(t, serveText(text, "Cache-Control", "no-transform, max-age=600"))
		r.expect(r.get("/film.m3u8", "Accept-Encoding", "gzip"), 200, text, "")
	})
}

// A response that has a playlist's Content-Type but is not one must be served only in an encoding that the viewer
// accepts.
func TestUnacceptedEncodingIsNotServed(t *testing.T) {
	t.Parallel()
	forEachPlayer(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			coding, _, _ := strings.Cut(req.Header.Get("Accept-Encoding"), ",")
			text := "no playlist"
			if coding == "gzip" {
				text = gzipString(text)
			}
			if coding != "" {
				w.Header().Set("Content-Encoding", coding)
			}
			serveText(text, "Content-Type", "application/vnd.apple.mpegurl", "Cache-Control", "max-age=60", "Vary",
				"Accept-Encoding")(w, req)
		})
		for range 3 {
			if got := r.get("/live/7/playlist", "Accept-Encoding", "br"); got.Header.Get("Content-Encoding") == "gzip" {
				t.Errorf("%d %q, %v", got.StatusCode, got.body, got.Header)
			}
		}
	})
}

// Requests for many different playlists in an undecodable encoding leave no table entries behind.
func TestUndecodablePlaylistsLeaveNoEntries(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("?", "Content-Type", "application/vnd.apple.mpegurl", "Cache-Control", "no-store",
			"Content-Encoding", "br"))
		for n := range 100 {
			r.get(fmt.Sprintf("/live/%d", n), "Accept-Encoding", "br")
		}
		time.Sleep(2 * uncacheableTTL)
		r.store.table.removeExpired(time.Now())
		for i := range r.store.table.shards {
			if n := len(r.store.table.shards[i].entries); n > 0 {
				t.Errorf("%d entries are left", n)
			}
		}
	})
}

// A HEAD response for a gzipped playlist does not invalidate the decoded copy in the cache.
func TestHeadOfACompressedPlaylist(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		text := gzipString("#EXTM3U\n#EXT-X-TARGETDURATION:6\n#EXTINF:6,\n1.ts\n#EXT-X-ENDLIST\n")
		r := startCache(t, serveText(text, "Content-Type", "application/vnd.apple.mpegurl", "Content-Encoding", "gzip",
			"Etag", `"a"`, "Content-Length", fmt.Sprint(len(text))))
		r.expect(r.get("/i.m3u8", "Accept-Encoding", "gzip"), 200, "*", "stored")
		r.expect(r.do("HEAD", "/i.m3u8", "Accept-Encoding", "gzip", "Cache-Control", "no-cache"), 200, "", "fwd=")
		r.expect(r.get("/i.m3u8", "Accept-Encoding", "gzip"), 200, "*", "; hit")
	})
}
