package cache

import (
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

// After the origin restricts a cached public file, revalidation by an authorized viewer must not make it available to
// anonymous viewers again.
func TestAuthorizedRevalidationDoesNotReopenFile(t *testing.T) {
	f := func(path, name, value string, conditions bool) {
		t.Helper()
		inBubble(t, func(t bubble) {
			var closed atomic.Bool
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				w.Header().Set("Cache-Control", "max-age=10")
				w.Header().Set("Etag", `"a"`)
				switch {
				case closed.Load() && req.Header.Get(name) != value:
					w.Header().Del("Etag")
					w.Header().Set("Cache-Control", "no-store")
					w.WriteHeader(http.StatusForbidden)
				case conditions && req.Header.Get("If-None-Match") == `"a"`:
					w.WriteHeader(http.StatusNotModified)
				default:
					w.Header().Set("Content-Length", "4")
					io.WriteString(w, "film") //nolint:errcheck // the cache sees a failed write
				}
			})
			r.expect(r.get(path), 200, "film", "stored")
			closed.Store(true)
			for range 3 {
				time.Sleep(time.Minute)
				r.expect(r.get(path, name, value), 200, "film", "")
				r.expect(r.get(path), 403, "", "")
				r.expect(r.get(path, name, value), 200, "film", "")
			}
		})
	}
	for _, conditions := range []bool{true, false} {
		f("/film.mp4", "Cookie", "id=1", conditions)
		f("/film.mp4", "Referer", "https://site.example/", conditions)
		f("/film.mp4", "X-Api-Key", "k", conditions)
		f("/film.pdf", "X-Api-Key", "k", conditions)
		f("/film.pdf", "Cookie", "id=1", conditions)
	}
}
