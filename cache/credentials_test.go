package cache

import (
	"fmt"
	"net/http"
	"testing"
)

// The media rules do not extend the lifetime of an authorized response beyond RFC 9111 §3.5.
func TestMediaRulesRespectAuthorization(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		f := func(directives string) {
			t.Helper()
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if req.Header.Get("Authorization") == "" {
					w.WriteHeader(http.StatusUnauthorized)
					return
				}
				serveText("#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:4,\na.ts\n", "Cache-Control", directives)(w, req)
			})
			r.get("/live.m3u8", "Authorization", "Bearer x")
			if got := r.get("/live.m3u8"); got.StatusCode != 401 {
				t.Errorf("%s: without credentials: %d %s", directives, got.StatusCode, got.Header["Cache-Status"])
			}
		}
		f("no-cache, must-revalidate")
		f("max-age=0, must-revalidate")
		f("no-cache, proxy-revalidate")
	})
}

// A Set-Cookie header in a 304 does not reach the cached object.
func TestSetCookieOf304IsNotStored(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header.Get("If-None-Match") != "" {
				w.Header().Set("Set-Cookie", "sid=of-user-1")
				w.Header().Set("Cache-Control", "max-age=600")
				w.WriteHeader(http.StatusNotModified)
				return
			}
			serveText("x", "Cache-Control", "max-age=0", "Etag", `"1"`)(w, req)
		})
		for range 3 {
			if got := r.get("/a.txt"); got.Header.Get("Set-Cookie") != "" {
				t.Errorf("%d with %q", got.StatusCode, got.Header["Set-Cookie"])
			}
		}
	})
}

// A refetched playlist replaces its entry in the eviction index, and can still be evicted.
func TestRefetchedStaysInTheIndex(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:4,\na.ts\n",
			"Cache-Control", "no-cache"))
		for i := range 20 {
			for range 2 {
				r.get(fmt.Sprintf("/%d.m3u8", i), "Cache-Control", "no-cache")
			}
		}
		if r.store.tiers.RAM.Used() == 0 {
			t.Error("nothing is stored")
		}
		r.emptyRAM()
	})
}
