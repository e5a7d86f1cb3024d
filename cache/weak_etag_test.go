package cache

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// serveLikeExpress serves a file that was written a day ago, with a weak ETag.
func serveLikeExpress(body string, change func(http.Header)) http.HandlerFunc {
	written := time.Now().Add(-24 * time.Hour).UTC().Format(http.TimeFormat)
	return func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Etag", `W/"a"`)
		w.Header().Set("Last-Modified", written)
		w.Header().Set("Cache-Control", "public, max-age=600")
		change(w.Header())
		http.ServeContent(w, req, "a.mp4", time.Time{}, strings.NewReader(body))
	}
}

func TestFileWithAWeakETagIsSliced(t *testing.T) {
	body := randomBytes(12 << 20)
	f := func(name string, change func(http.Header), isSliced bool) {
		inBubble(t, func(t bubble) {
			r := startCache(t, serveLikeExpress(body, change))
			for range 3 {
				r.expect(r.get("/a.mp4", "Range", "bytes=5-9"), 206, body[5:10], "")
				r.expect(r.get("/a.mp4", "Range", "bytes=9000000-9000009"), 206, body[9000000:9000010], "")
				pass(time.Second)
			}
			if n := len(r.origin.requests("")); (n == 2) != isSliced {
				t.Errorf("%s: %d origin requests", name, n)
			}
			if isSliced { // RFC 9110 §13.1.5
				r.expect(r.get("/a.mp4", "Range", "bytes=5-9", "If-Range", `W/"a"`), 200, body, "")
			}
		})
	}
	f("Express", func(http.Header) {}, true)
	f("no date", func(h http.Header) { h.Del("Last-Modified") }, false)
	f("just written", func(h http.Header) { h.Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat)) }, false)
	f("encoded", func(h http.Header) { h.Set("Content-Encoding", "br") }, false)
}

func TestSlicesWithAWeakETagMustAgree(t *testing.T) {
	old := randomBytes(12 << 20)
	for name, change := range map[string]func(http.Header){
		"other tag":  func(h http.Header) { h.Set("Etag", `W/"b"`) },
		"other date": func(h http.Header) { h.Set("Last-Modified", "Mon, 01 Jan 1990 00:00:00 GMT") },
		"no tag":     func(h http.Header) { h.Del("Etag") },
		"no date":    func(h http.Header) { h.Del("Last-Modified") },
		"encoded":    func(h http.Header) { h.Set("Content-Encoding", "br") },
	} {
		inBubble(t, func(t bubble) {
			replacement := strings.Repeat("x", len(old))
			before, after := serveLikeExpress(old, func(http.Header) {}), serveLikeExpress(replacement, change)
			var isReplaced atomic.Bool
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if isReplaced.Load() {
					after(w, req)
					return
				}
				before(w, req)
			})
			r.expect(r.get("/a.mp4", "Range", "bytes=5-9"), 206, old[5:10], "")
			isReplaced.Store(true)
			got := r.try("GET", "/a.mp4", "Range", "bytes=0-2999999")
			if !strings.HasPrefix(old, got.body) && !strings.HasPrefix(replacement, got.body) {
				t.Errorf("%s: a response has slices of two versions", name)
			}
		})
	}
}
