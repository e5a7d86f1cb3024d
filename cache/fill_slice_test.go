package cache

import (
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cache/internal/rules"
	"weir/cache/purge"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// randomBytes returns n deterministic pseudo-random bytes.
func randomBytes(n int) string {
	b := make([]byte, n)
	rng := rand.NewChaCha8([32]byte{1})
	rng.Read(b)
	return string(b)
}

// serveFile serves body with an ETag and range support.
func serveFile(body, etag string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Etag", etag)
		w.Header().Set("Cache-Control", "max-age=600")
		http.ServeContent(w, req, "a.mp4", time.Time{}, strings.NewReader(body))
	}
}

func TestSlices(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(5<<20 + 123)
		r := startCache(t, serveFile(body, `"a"`))
		f := func(header string, from, to int, status string, requests int) {
			t.Helper()
			r.expect(r.get("/a.mp4", "Range", header), 206, body[from:to], status)
			r.expectOriginRequests("", requests)
		}
		f("bytes=100-199", 100, 200, "fwd=uri-miss", 1)
		f("bytes=300-1000", 300, 1001, "; hit", 1)
		r.expect(r.get("/a.mp4", "Range", "bytes=300-1000", "Cache-Control", "only-if-cached"), 206,
			body[300:1001], "; hit")
		r.expect(r.get("/a.mp4", "Cache-Control", "only-if-cached"), 504, "*", "")
		r.expect(r.get("/a.mp4", "Range", "bytes=0-9,5000000-5000099", "Cache-Control", "only-if-cached"), 504, "*", "")
		f("bytes=5000000-5000099", 5000000, 5000100, "fwd=partial; stored", 2)
		f("bytes=-100", len(body)-100, len(body), "fwd=partial; stored", 3)
		f("bytes=1048000-1049000", 1048000, 1049001, "fwd=partial; stored", 4) // spans two slices
		f("bytes=1048000-1049000", 1048000, 1049001, "; hit", 4)
		r.expect(r.get("/a.mp4"), 200, body, "fwd=partial; stored")
		r.expect(r.get("/a.mp4"), 200, body, "; hit")
		for _, req := range r.origin.requests("")[1:] {
			if req.Header.Get("If-Range") != `"a"` {
				t.Errorf("Range %s without If-Range", req.Header.Get("Range"))
			}
		}
		n := len(r.origin.requests(""))
		r.expect(r.get("/a.mp4", "Range", "bytes=0-9,2100000-2100009"), 206, "*", "; hit")
		r.expect(r.get("/a.mp4"), 200, body, "; hit")
		r.expectOriginRequests("", n)
	})
}

// An escaped "?" in a path does not start a query.
func TestSlicesOfAPathWithAQuestionMark(t *testing.T) {
	t.Parallel()
	body := randomBytes(3<<20 + 5)
	r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path != "/a?b.mp4" {
			http.NotFound(w, req)
			return
		}
		serveFile(body, `"a"`)(w, req)
	})
	r.expect(r.get("/a%3Fb.mp4", "Range", "bytes=0-9"), 206, body[:10], "fwd=uri-miss")
	r.expect(r.get("/a%3Fb.mp4", "Range", "bytes=2500000-2500009"), 206, body[2500000:2500010], "fwd=partial")
	r.expectOriginRequests("/a?b.mp4", 2)
	if n := r.purge(purge.Order{URL: "/a%3Fb.mp4"}); n != 1 {
		t.Errorf("%d purged by URL, want 1", n)
	}
	r.get("/a%3Fb.mp4", "Range", "bytes=0-9")
	if n := r.purge(purge.Order{Prefix: "/a%3F"}); n != 1 {
		t.Errorf("%d purged by prefix, want 1", n)
	}
}

// A deadlineRunRecorder is a ResponseWriter that records the most bytes written under one deadline.
type deadlineRunRecorder struct {
	*httptest.ResponseRecorder
	run, longest int
}

func (p *deadlineRunRecorder) SetWriteDeadline(time.Time) error { p.run = 0; return nil }

func (p *deadlineRunRecorder) Write(b []byte) (int, error) {
	p.run += len(b)
	p.longest = max(p.longest, p.run)
	return p.ResponseRecorder.Write(b)
}

// The write deadline is renewed for each MiB, regardless of the slice size.
func TestWriteDeadlineCoversOneMiB(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(5<<20 + 5)
		r := startCache(t, serveFile(body, `"a"`), func(o *Options) { o.Slice = 4 << 20 })
		r.get("/a.mp4")
		w := &deadlineRunRecorder{ResponseRecorder: httptest.NewRecorder()}
		r.ServeHTTP(w, httptest.NewRequest("GET", "/a.mp4", nil))
		if w.Body.String() != body || w.longest != 1<<20 {
			t.Errorf("%d bytes, at most %d before a deadline; want %d, at most %d", w.Body.Len(), w.longest,
				len(body), 1<<20)
		}
	})
}

// Players request the end of a file first when they look for its index.
func TestLastSliceFirst(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(3<<20 + 5)
		r := startCache(t, serveFile(body, `"a"`))
		r.expect(r.get("/a.mp4", "Range", "bytes=-1000"), 206, body[len(body)-1000:], "fwd=uri-miss")
		r.expect(r.get("/a.mp4", "Range", "bytes=-2000"), 206, body[len(body)-2000:], "")
		r.expect(r.get("/a.mp4"), 200, body, "")
	})
}

func TestSmallObjectByRange(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveFile("0123456789", `"a"`))
		r.expect(r.get("/a.mp4", "Range", "bytes=2-3"), 206, "23", "stored")
		r.expect(r.get("/a.mp4"), 200, "0123456789", "; hit")
		r.expectOriginRequests("", 1)
	})
}

// The cache evaluates If-Range itself, so a miss still fetches only one slice.
func TestIfRangeOnMiss(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(5 << 20)
		r := startCache(t, serveFile(body, `"a"`))
		r.expect(r.get("/a.mp4", "Range", "bytes=3000000-3000009", "If-Range", `"a"`), 206,
			body[3000000:3000010], "stored")
		r.expect(r.get("/a.mp4", "Range", "bytes=3000000-3000009", "If-Range", `"b"`), 200, body, "fwd=partial")
		if got := r.origin.requests("")[0].Header.Get("Range"); got != "bytes=2097152-3145727" {
			t.Errorf("the origin got a request for %q", got)
		}
	})
}

func TestManyRangesAtOnce(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(6 << 20)
		r := startCache(t, serveFile(body, `"a"`))
		var wg sync.WaitGroup
		for i := range 40 {
			wg.Go(func() {
				from := (i * 777777) % (len(body) - 5000)
				r.expect(r.get("/a.mp4", "Range", byteRange(from, from+5000)), 206, body[from:from+5000], "")
			})
		}
		wg.Wait()
		if n := len(r.origin.requests("")); n > 8 {
			t.Errorf("%d requests for 6 slices", n)
		}
	})
}

func byteRange(from, to int) string {
	return rangeHeader(rules.ByteRange{From: int64(from), To: int64(to)})
}

func TestChangedObject(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		one, two := randomBytes(5<<20), strings.Repeat("2", 5<<20)
		var changed atomic.Bool
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if changed.Load() {
				serveFile(two, `"b"`)(w, req)
				return
			}
			serveFile(one, `"a"`)(w, req)
		})
		r.expect(r.get("/a.mp4", "Range", "bytes=0-9"), 206, one[:10], "")
		changed.Store(true)
		r.expect(r.get("/a.mp4", "Range", "bytes=3000000-3000009"), 206, two[:10], "")
		r.expect(r.get("/a.mp4", "Range", "bytes=0-9"), 206, two[:10], "")
		r.expect(r.get("/a.mp4"), 200, two, "")
	})
}

// Only a changed or removed file is dropped, whatever else happens to a request for a slice of it.
func TestFailedSeekKeepsFile(t *testing.T) {
	t.Parallel()
	film := randomBytes(5 << 20)
	f := func(failure, wantSeek int, isKept bool) {
		t.Helper()
		inBubble(t, func(t bubble) {
			var isFailing atomic.Bool
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				switch {
				case !isFailing.Load():
					serveFile(film, `"a"`)(w, req)
				case failure == 0:
					panic(http.ErrAbortHandler)
				default:
					w.WriteHeader(failure)
				}
			})
			r.expect(r.get("/a.mp4", "Range", "bytes=0-9"), 206, film[:10], "")
			isFailing.Store(true)
			if got := r.get("/a.mp4", "Range", "bytes=3000000-3000009").StatusCode; got != wantSeek {
				t.Errorf("origin status %d: the seek got %d, want %d", failure, got, wantSeek)
			}
			if got := r.get("/a.mp4", "Range", "bytes=0-9").StatusCode; (got == 206) != isKept {
				t.Errorf("origin status %d: the cached part got %d", failure, got)
			}
			if isFailing.Store(false); isKept {
				r.expect(r.get("/a.mp4"), 200, film, "")
			}
		})
	}
	f(0, 503, true)
	f(503, 502, true)
	f(403, 403, true)
	f(429, 429, true)
	f(404, 404, false)
}

func TestInterruptedDownloadKeepsItsSlices(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		film := randomBytes(5 << 20)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header["Range"] == nil {
				w.Header().Set("Etag", `"a"`)
				w.Header().Set("Accept-Ranges", "bytes")
				w.Header().Set("Content-Length", strconv.Itoa(len(film)))
				io.WriteString(w, film[:3<<20]) //nolint:errcheck // the test checks what arrives
			}
			panic(http.ErrAbortHandler)
		})
		r.try("GET", "/a.mp4")
		r.expect(r.get("/a.mp4", "Range", "bytes=0-9"), 206, film[:10], "")
	})
}

func TestFailedRevalidationKeepsFile(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		film := randomBytes(5 << 20)
		var isDown atomic.Bool
		var downloads atomic.Int64
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if isDown.Load() {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			if req.Header["If-None-Match"] == nil && req.Header.Get("Range") != "bytes=0-0" {
				downloads.Add(1)
			}
			w.Header().Set("Etag", `"a"`)
			w.Header().Set("Cache-Control", "max-age=1, must-revalidate")
			http.ServeContent(w, req, "a.mp4", time.Time{}, strings.NewReader(film))
		})
		r.expect(r.get("/a.mp4"), 200, film, "")
		isDown.Store(true)
		time.Sleep(time.Minute)
		r.expect(r.get("/a.mp4"), 503, "", "")
		isDown.Store(false)
		time.Sleep(time.Minute)
		r.expect(r.get("/a.mp4"), 200, film, "")
		if n := downloads.Load(); n != 1 {
			t.Errorf("the file was downloaded %d times", n)
		}
	})
}

// Without a strong validator, slices cannot be combined, so the whole object is fetched.
func TestNoValidator(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(3 << 20)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			http.ServeContent(w, req, "a.mp4", time.Time{}, strings.NewReader(body))
		})
		r.expect(r.get("/a.mp4", "Range", "bytes=2000000-2000009"), 206, body[2000000:2000010], "")
		r.expect(r.get("/a.mp4"), 200, body, "")
		r.expect(r.get("/a.mp4", "Range", "bytes=2000000-2000009"), 206, body[2000000:2000010], "hit")
	})
}

// A range far ahead of a running fill starts its own slice fill.
func TestFarRange(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(3 << 20)
		stop := make(chan struct{})
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header.Get("Range") != "" {
				serveFile(body, `"a"`)(w, req)
				return
			}
			w.Header().Set("Etag", `"a"`)
			w.Header().Set("Accept-Ranges", "bytes")
			w.Header().Set("Cache-Control", "max-age=600")
			w.Header().Set("Content-Length", "3145728")
			w.Write([]byte(body[:1000]))
			http.NewResponseController(w).Flush()
			<-stop
			w.Write([]byte(body[1000:]))
		})
		first, err := r.client.Get(r.edge.URL + "/a.mp4")
		if err != nil {
			t.Fatal(err)
		}
		defer first.Body.Close()
		begin := make([]byte, 1000)
		if _, err := io.ReadFull(first.Body, begin); err != nil {
			t.Fatal(err)
		}
		r.expect(r.get("/a.mp4", "Range", "bytes=100-199"), 206, body[100:200], "; hit")
		r.expectOriginRequests("", 1)
		r.expect(r.get("/a.mp4", "Range", "bytes=2500000-2500099"), 206, body[2500000:2500100], "fwd=partial; stored")
		r.expectOriginRequests("", 2)
		close(stop)
		if rest, err := io.ReadAll(first.Body); string(begin)+string(rest) != body || err != nil {
			t.Errorf("the first viewer reads %d bytes, %v", len(begin)+len(rest), err)
		}
		r.expect(r.get("/a.mp4"), 200, body, "; hit")
		r.expectOriginRequests("", 2)
	})
}

// An object larger than the RAM tier passes through it within the memory limit.
func TestHugeObject(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(6 << 20)
		r := startCache(t, serveFile(body, `"a"`), func(o *Options) { o.Memory = 4 << 20; o.Slice = 128 << 10 })
		for range 2 {
			var wg sync.WaitGroup
			for range 3 {
				wg.Go(func() { r.expect(r.get("/a.mp4"), 200, body, "") })
			}
			wg.Wait()
			if used := r.store.tiers.RAM.Used(); used > 4<<20+4<<20/64 {
				t.Errorf("%d bytes in use", used)
			}
		}
	})
}

// An oversized object stays within the memory limit even without Content-Length and range support.
func TestHugeObjectOfUnknownSize(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(6 << 20)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			for b := []byte(body); len(b) > 0; b = b[64<<10:] {
				w.Write(b[:64<<10])
				http.NewResponseController(w).Flush()
			}
		}, func(o *Options) { o.Memory = 4 << 20 })
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() { r.expect(r.get("/a.mp4"), 200, body, "") })
		}
		wg.Wait()
		if used := r.store.tiers.RAM.Used(); used > 4<<20 {
			t.Errorf("%d bytes in use", used)
		}
	})
}

// Ranges of a public file work although the origin requires an API key that the cache does not keep.
func TestPublicFileBehindAKey(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(5 << 20)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header.Get("X-Api-Key") != "k" {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			w.Header().Set("Etag", `"a"`)
			w.Header().Set("Cache-Control", "public, max-age=600")
			http.ServeContent(w, req, "a.bin", time.Time{}, strings.NewReader(body))
		})
		for _, from := range []int{4_000_000, 100, 2_500_000} {
			r.expect(r.get("/a.dat", "X-Api-Key", "k", "Range", byteRange(from, from+100)), 206,
				body[from:from+100], "")
		}
		r.expect(r.get("/a.dat", "X-Api-Key", "k"), 200, body, "")
	})
}

// The context of a finished origin request is canceled. Otherwise the cache's own context would retain it until
// shutdown.
func TestOriginRequestContextsAreCanceled(t *testing.T) {
	var mu sync.Mutex
	var requested []context.Context
	note := func(u proxy.Upstream) proxy.Upstream {
		return &proxytest.Upstream{FetchFunc: func(req *http.Request, o proxy.FetchOptions) (*http.Response, error) {
			mu.Lock()
			requested = append(requested, req.Context())
			mu.Unlock()
			return u.Fetch(req, o)
		}}
	}
	body := randomBytes(5 << 20)
	r := startCacheWith(t, note, serveFile(body, `"a"`))
	for _, from := range []int{0, 3_000_000} { // the first slice, then a missing slice of the cached object
		r.expect(r.get("/a.mp4", "Range", byteRange(from, from+10)), 206, body[from:from+10], "stored")
	}
	r.expectOriginRequests("", 2)
	proxytest.WaitFor(t, "both contexts are canceled", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return !slices.ContainsFunc(requested, func(ctx context.Context) bool { return ctx.Err() == nil })
	})
}
