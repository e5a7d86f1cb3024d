package cache

import (
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// serveReplicas serves body from n replicas in turn. Each has an ETag of its own, which begins with prefix.
func serveReplicas(body, prefix string, n int32) http.HandlerFunc {
	var turn atomic.Int32
	return serveLikeExpress(body, func(h http.Header) {
		h.Set("Etag", fmt.Sprintf(`%s"%d"`, prefix, turn.Add(1)%n))
	})
}

// isSliced reports whether the start of a new file is fetched without its rest.
func (r *testCache) isSliced(path string) bool {
	r.expect(r.get(path, "Range", "bytes=0-9"), 206, "*", "")
	requests := r.origin.requests(path)
	return requests[len(requests)-1].Header["Range"] != nil
}

func TestReplicasBehindOneAddress(t *testing.T) {
	body := randomBytes(3 << 20)
	f := func(prefix string, replicas int32, viewers int, isSliced bool) {
		inBubble(t, func(t bubble) {
			r := startCache(t, serveReplicas(body, prefix, replicas)).public()
			for range 2 {
				var audience sync.WaitGroup
				for range viewers {
					audience.Go(func() { r.expect(r.get("/a.mp4", "Range", "bytes=0-"), 206, body, "") })
				}
				audience.Wait()
			}
			pass(replicasTTL - time.Second)
			if !r.isSliced("/b.mp4") {
				t.Errorf("%d replicas with %q: another file is not sliced", replicas, prefix)
			}
			r.invalidateKey("/a.mp4")
			if r.isSliced("/a.mp4") != isSliced {
				t.Errorf("%d replicas with %q: slicing is not %v", replicas, prefix, isSliced)
			}
			pass(uncacheableTTL)
			r.invalidateKey("/a.mp4")
			if !r.isSliced("/a.mp4") {
				t.Errorf("%d replicas with %q: slicing does not resume", replicas, prefix)
			}
		})
	}
	f("W/", 1, 1, true)
	f("W/", 2, 1, false)
	f("W/", 4, 1, false)
	f("W/", 2, 3, false)
	f("", 2, 1, true)
}

func TestMultipleRangesFromReplicas(t *testing.T) {
	body := randomBytes(6 << 20)
	inBubble(t, func(t bubble) {
		r := startCache(t, serveReplicas(body, "W/", 2))
		got := r.get("/a.mp4", "Range", "bytes=0-9,3000000-3000009,5000000-5000009")
		_, params, _ := mime.ParseMediaType(got.Header.Get("Content-Type"))
		parts := multipart.NewReader(strings.NewReader(got.body), params["boundary"])
		for _, from := range []int{0, 3000000, 5000000} {
			part, err := parts.NextPart()
			if err != nil {
				t.Fatalf("the part at %d: %v", from, err)
			}
			if text, _ := io.ReadAll(part); string(text) != body[from:from+10] {
				t.Errorf("the part at %d is %q", from, text)
			}
		}
	})
}

// A file that has really been replaced looks the same at first. Its responses end with the old bytes, the origin is
// asked only a few times, and its other files are still sliced.
func TestReplacedFileIsNoReplica(t *testing.T) {
	old := randomBytes(3 << 20)
	inBubble(t, func(t bubble) {
		before := serveLikeExpress(old, func(http.Header) {})
		after := serveLikeExpress(strings.Repeat("x", len(old)), func(h http.Header) { h.Set("Etag", `W/"b"`) })
		var asked atomic.Int32
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if asked.Add(1) == 1 {
				before(w, req)
				return
			}
			after(w, req)
		}).public()
		got := r.try("GET", "/a.mp4", "Range", "bytes=0-")
		if got.err == nil || !strings.HasPrefix(old, got.body) {
			t.Errorf("%d bytes with the error %v, want a part of the old version", len(got.body), got.err)
		}
		r.expectOriginRequests("/a.mp4", 2+maxRestRequests)
		if !r.isSliced("/b.mp4") {
			t.Error("other files are no longer sliced")
		}
	})
}

// Thirty viewers are in a film when a slice has another version. The origin's third answer from then on is the first
// that may have the old one.
func TestOneResponseSearchesForTheVersion(t *testing.T) {
	const viewers = 30
	old := randomBytes(3 << 20)
	f := func(isReplaced bool, requests int) {
		inBubble(t, func(t bubble) {
			before := serveFile(old, `"a"`)
			after := serveFile(strings.Repeat("x", len(old)), `"b"`)
			var asked atomic.Int32
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				n := asked.Add(1)
				pass(time.Second)
				if n == 1 || (n > 3 && !isReplaced) {
					before(w, req)
					return
				}
				after(w, req)
			}).public()
			var audience sync.WaitGroup
			for range viewers {
				audience.Go(func() {
					got := r.try("GET", "/a.mp4", "Range", "bytes=0-")
					if (got.err != nil) != isReplaced || !strings.HasPrefix(old, got.body) {
						t.Errorf("replaced %v: %d bytes with the error %v", isReplaced, len(got.body), got.err)
					}
				})
			}
			audience.Wait()
			r.expectOriginRequests("/a.mp4", requests)
		})
	}
	f(true, 2+maxRestRequests)
	f(false, 3+viewers)
}
