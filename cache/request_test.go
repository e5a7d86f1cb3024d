package cache

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// serveText responds with body and the given headers, as alternating names and values. It honors If-None-Match.
func serveText(body string, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		for i := 0; i < len(headers); i += 2 {
			w.Header().Add(headers[i], headers[i+1])
		}
		if etag := w.Header().Get("Etag"); etag != "" && r.Header.Get("If-None-Match") == etag {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		io.WriteString(w, body)
	}
}

func TestStoredIsServedAgain(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("hello", "Cache-Control", "max-age=600", "Etag", `"a"`, "X-Own", "1"))
		r.expect(r.get("/a.txt"), 200, "hello", "fwd=uri-miss; fwd-status=200; stored")
		got := r.get("/a.txt")
		r.expect(got, 200, "hello", "; hit; ttl=")
		if got.Header.Get("Age") == "" || got.Header.Get("X-Own") != "1" || got.ContentLength != 5 ||
			got.Header.Get("Date") == "" {
			t.Errorf("headers of a hit: %v", got.Header)
		}
		r.expect(r.do("HEAD", "/a.txt"), 200, "", "; hit")
		r.expect(r.get("/a.txt", "If-None-Match", `"a"`), 304, "", "; hit")
		r.expect(r.get("/a.txt", "Range", "bytes=1-2"), 206, "el", "; hit")
		r.expect(r.get("/a.txt", "Range", "bytes=-2", "If-Range", `"b"`), 200, "hello", "; hit")
		r.expect(r.get("/a.txt", "If-Match", `"a"`), 200, "hello", "; hit")
		r.expectOriginRequests("", 1)
		r.expect(r.get("/a.txt", "Range", "bytes=9-"), 416, "", "; hit") // within live.SizeTTL, so not revalidated
		r.expectOriginRequests("", 1)
	})
}

// Five concurrent requests for a stale object cause one conditional request.
func TestValidation(t *testing.T) {
	inBubble(t, func(t bubble) {
		release := make(chan struct{})
		var n atomic.Int32
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if n.Add(1) > 1 {
				<-release
			}
			serveText("hello", "Cache-Control", "max-age=0", "Etag", `"a"`, "X-Turn", strconv.Itoa(int(n.Load())))(w,
				req)
		})
		r.get("/a.txt")
		var wg sync.WaitGroup
		responses := make([]testResponse, 5)
		for i := range responses {
			wg.Go(func() { responses[i] = r.get("/a.txt") })
		}
		proxytest.WaitFor(t, "the origin gets a request", func() bool { return len(r.origin.requests("")) == 2 })
		synctest.Wait() // until all five have joined the fill
		close(release)
		wg.Wait()
		for _, got := range responses {
			r.expect(got, 200, "hello", "fwd=stale; fwd-status=304")
			if got.Header.Get("X-Turn") != "2" {
				t.Errorf("X-Turn = %s: a 304's headers replace those stored", got.Header.Get("X-Turn"))
			}
		}
		r.expectOriginRequests("", 2)
		if inm := r.origin.requests("")[1].Header.Get("If-None-Match"); inm != `"a"` {
			t.Errorf("the second request has If-None-Match %q", inm)
		}
	})
}

func TestConcurrentMissesShareOneFill(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		release := make(chan struct{})
		body := strings.Repeat("0123456789abcdef", 40<<10)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			<-release
			serveText(body, "Cache-Control", "max-age=600")(w, req)
		})
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() { r.expect(r.get("/a.ts"), 200, body, "") })
		}
		proxytest.WaitFor(t, "the origin gets a request", func() bool { return len(r.origin.requests("")) > 0 })
		close(release)
		wg.Wait()
		r.expectOriginRequests("", 1)
		r.expect(r.get("/a.ts"), 200, body, "; hit")
	})
}

// Each viewer gets its own uncacheable response, and later requests for the key do not queue behind each other.
func TestNotStored(t *testing.T) {
	inBubble(t, func(t bubble) {
		var n, at atomic.Int32
		together := make(chan struct{}) // closed when all five requests of the second round have arrived
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			switch at.Add(1) {
			case 1, 2, 3, 4, 5:
			case 10:
				close(together)
			default:
				select {
				case <-together:
				case <-time.After(proxytest.Timeout):
					t.Error("uncacheable requests were serialized")
				}
			}
			serveText(fmt.Sprint(n.Add(1)), "Cache-Control", "no-store")(w, req)
		})
		round := func() {
			var wg sync.WaitGroup
			var mu sync.Mutex
			seen := map[string]bool{}
			for range 5 {
				wg.Go(func() {
					got := r.get("/a.txt")
					r.expect(got, 200, "*", "fwd=")
					mu.Lock()
					defer mu.Unlock()
					if seen[got.body] {
						t.Errorf("two viewers got the private response %q", got.body)
					}
					seen[got.body] = true
				})
			}
			wg.Wait()
		}
		round()
		round()
		r.expectOriginRequests("", 10)
	})
}

// A request that finds an object but goes to the origin is not reported as a hit.
func TestForwardedIsNoHit(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("hello", "Cache-Control", "max-age=0", "Etag", `"a"`))
		r.get("/a.txt")
		f := func(got testResponse, body, want string) {
			t.Helper()
			r.expect(got, 200, body, want)
			if status := got.Header.Get("Cache-Status"); strings.Contains(status, "hit") {
				t.Errorf("Cache-Status of a proxied response = %q, want no hit", status)
			}
		}
		f(r.do("HEAD", "/a.txt"), "", "fwd=stale; fwd-status=200")
		f(r.get("/a.txt", "Cache-Control", "no-store"), "hello", "fwd=request; fwd-status=200")
		f(r.do("HEAD", "/b.txt"), "", "fwd=uri-miss; fwd-status=200")
	})
}

func TestGrowingObject(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		next := make(chan struct{})
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			for i := range 3 {
				fmt.Fprintf(w, "part %d ", i)
				http.NewResponseController(w).Flush()
				<-next
			}
		}).public()
		open := func(headers ...string) (*http.Response, func(n int) string) {
			req, _ := http.NewRequest("GET", r.edge.URL+"/a.m4s", nil)
			for i := 0; i < len(headers); i += 2 {
				req.Header.Set(headers[i], headers[i+1])
			}
			res, err := r.client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { res.Body.Close() })
			return res, func(n int) string {
				b := make([]byte, n)
				if _, err := io.ReadFull(res.Body, b); err != nil {
					t.Fatal(err)
				}
				return string(b)
			}
		}
		_, first := open()
		if got := first(7); got != "part 0 " {
			t.Errorf("first = %q", got)
		}
		_, late := open()
		if got := late(7); got != "part 0 " {
			t.Errorf("a late joiner reads %q", got)
		}
		// Request a range that has already arrived, and then an open-ended one (RFC 8673).
		res, _ := open("Range", "bytes=2-5")
		if b, err := io.ReadAll(res.Body); string(b) != "rt 0" || err != nil || res.StatusCode != 206 ||
			res.Header.Get("Content-Range") != "bytes 2-5/*" {
			t.Errorf("range of a growing object: %d %q %q %v", res.StatusCode, res.Header.Get("Content-Range"), b, err)
		}
		res, open3 := open("Range", "bytes=5-9007199254740991")
		if got := open3(2); got != "0 " || res.StatusCode != 206 ||
			res.Header.Get("Content-Range") != "bytes 5-9007199254740991/*" {
			t.Errorf("open range of a growing object: %d %q %q", res.StatusCode, res.Header.Get("Content-Range"), got)
		}
		next <- struct{}{}
		for _, read := range []func(int) string{first, late, open3} {
			if got := read(7); got != "part 1 " {
				t.Errorf("then %q", got)
			}
		}
		next <- struct{}{}
		next <- struct{}{}
		if got := first(7); got != "part 2 " {
			t.Errorf("at last %q", got)
		}
		proxytest.WaitFor(t, "the object is complete", func() bool {
			return r.do("HEAD", "/a.m4s").ContentLength == 21
		})
		r.expect(r.get("/a.m4s", "Range", "bytes=14-9007199254740991"), 206, "part 2 ", "; hit")
		r.expect(r.get("/a.m4s"), 200, "part 0 part 1 part 2 ", "; hit")
		r.expectOriginRequests("", 1)
	})
}

func TestFirstViewerLeaves(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		next := make(chan struct{})
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			io.WriteString(w, "half")
			http.NewResponseController(w).Flush()
			<-next
			io.WriteString(w, "half")
		})
		res, err := r.client.Get(r.edge.URL + "/a.ts")
		if err != nil {
			t.Fatal(err)
		}
		io.ReadFull(res.Body, make([]byte, 4))
		res.Body.Close()
		close(next)
		r.expect(r.get("/a.ts"), 200, "halfhalf", "")
		r.expectOriginRequests("", 1)
	})
}

// A truncated fill aborts the responses of its readers, and stores nothing.
func TestBrokenFill(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		f := func(length string) {
			t.Helper()
			broke := make(chan struct{})
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				w.Header().Set("Cache-Control", "max-age=600")
				if length != "" {
					w.Header().Set("Content-Length", length)
				}
				io.WriteString(w, "half")
				http.NewResponseController(w).Flush()
				<-broke
				panic(http.ErrAbortHandler)
			})
			var wg sync.WaitGroup
			for range 3 {
				wg.Go(func() {
					if got := r.get("/a.ts"); got.err == nil || got.body != "half" {
						t.Errorf("length %q: read %q without an error", length, got.body)
					}
				})
			}
			proxytest.WaitFor(t, "three readers are open", func() bool {
				o, _ := r.store.table.find("/a.ts", nil)
				return o != nil && o.Usage().Readers == 3
			})
			close(broke)
			wg.Wait()
			r.expectOriginRequests("", 1)
			proxytest.WaitFor(t, "nothing is left", func() bool { return len(r.store.table.variants("/a.ts")) == 0 })
		}
		f("")
		f("8")
	})
}

func TestUnsafeMethodsInvalidate(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Method == "POST" && req.URL.Query().Has("bad") {
				w.WriteHeader(500)
				return
			}
			serveText("hello", "Cache-Control", "max-age=600")(w, req)
		})
		r.get("/a.txt")
		r.expect(r.do("POST", "/a.txt?bad=1"), 500, "", "fwd=method")
		r.do("POST", "/b.txt")
		r.expect(r.get("/a.txt"), 200, "hello", "; hit")
		r.expect(r.do("POST", "/a.txt"), 200, "hello", "fwd=method")
		r.expect(r.get("/a.txt"), 200, "hello", "fwd=uri-miss")
	})
}

func TestVariants(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText("in "+req.Header.Get("Accept-Language"), "Cache-Control", "max-age=600", "Vary",
				"Accept-Language")(w, req)
		})
		f := func(language, status string) {
			t.Helper()
			r.expect(r.get("/a.txt", "Accept-Language", language), 200, "in "+language, status)
		}
		f("de", "fwd=uri-miss")
		f("fr", "fwd=vary-miss")
		f("de", "; hit")
		f("fr", "; hit")
		r.expectOriginRequests("", 2)
	})
}

// Vary on a header that is not forwarded creates no variants.
func TestVaryIgnoresStrippedHeaders(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText("hello", "Cache-Control", "max-age=600", "Vary", "Accept-Encoding, Origin, Referer")(w, req)
		})
		for i, coding := range []string{"gzip", "br, gzip", "identity"} {
			r.expect(r.get("/a.ts", "Accept-Encoding", coding, "Referer", coding), 200, "hello",
				[]string{"stored", "; hit", "; hit"}[i])
		}
		r.expectOriginRequests("/a.ts", 1)
		for i, coding := range []string{"gzip, br", "br;q=0.9,gzip", "gzip"} {
			r.expect(r.get("/a.txt", "Accept-Encoding", coding), 200, "hello",
				[]string{"stored", "; hit", "vary-miss"}[i])
		}
	})
}

func TestStaleIsServedWhileOriginIsDown(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		var down atomic.Bool
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if down.Load() {
				panic(http.ErrAbortHandler)
			}
			serveText("hello", "Cache-Control", "max-age=0", "Etag", `"a"`)(w, req)
		})
		r.get("/a.txt")
		down.Store(true)
		r.expect(r.get("/a.txt"), 200, "hello", "detail=stale")
		r.expect(r.get("/b.txt"), 503, "*", "fwd=uri-miss")
		r.expect(r.get("/b.txt", "Cache-Control", "only-if-cached"), 504, "*", "")
	})
}

func TestStaleWhileRevalidate(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		release := make(chan struct{})
		var n atomic.Int32
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			count := n.Add(1)
			if count == 2 {
				<-release // the viewer must not wait for the revalidation
			}
			serveText(fmt.Sprint(count), "Cache-Control", "max-age=0, stale-while-revalidate=600")(w, req)
		})
		r.get("/a.txt")
		r.expect(r.get("/a.txt"), 200, "1", "hit")
		close(release)
		proxytest.WaitFor(t, "the new one is there", func() bool { return r.get("/a.txt").body != "1" })
	})
}

// Early hints reach the waiting viewer, and are not stored (RFC 8297).
func TestEarlyHints(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		hinted := make(chan struct{})
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Link", "</s.ts>; rel=preload")
			w.WriteHeader(http.StatusEarlyHints)
			w.Header().Del("Link")
			<-hinted // the viewer gets the hints before the final response exists
			serveText("hello", "Cache-Control", "max-age=600")(w, req)
		})
		trace := &httptrace.ClientTrace{Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
			if code == 103 && h.Get("Link") != "" {
				close(hinted)
			}
			return nil
		}}
		req, err := http.NewRequestWithContext(httptrace.WithClientTrace(t.Context(), trace), "GET",
			r.edge.URL+"/a.txt", nil)
		if err != nil {
			t.Fatal(err)
		}
		res, err := r.client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if res.StatusCode != 200 || res.Header.Get("Link") != "" {
			t.Errorf("%d, Link %q", res.StatusCode, res.Header.Get("Link"))
		}
		r.expect(r.get("/a.txt"), 200, "hello", "; hit")
	})
}

// A viewer that does not read blocks neither the fill nor other viewers.
func TestSlowViewer(t *testing.T) {
	inBubble(t, func(t bubble) {
		body := randomBytes(3 << 20) // pipes buffer none of it
		r := startCache(t, serveFile(body, `"a"`))
		slow, err := r.edge.Listener.(*proxytest.PipeListener).Dial()
		if err != nil {
			t.Fatal(err)
		}
		defer slow.Close()
		fmt.Fprint(slow, "GET /a.mp4 HTTP/1.1\r\nHost: x\r\n\r\n")
		r.expect(r.get("/a.mp4"), 200, body, "")
		r.expect(r.get("/a.mp4"), 200, body, "; hit")
		r.expectOriginRequests("", 1)
		res, err := http.ReadResponse(bufio.NewReader(slow), nil)
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(res.Body); string(b) != body || err != nil {
			t.Errorf("the slow one reads %d bytes, %v", len(b), err)
		}
	})
}

// A hostPreserver is an upstream that reports that it forwards the viewer's Host.
type hostPreserver struct {
	proxy.Upstream
	proxy.NoOrigins
}

func (hostPreserver) KeepsHost() bool { return true }

func keepHost(u proxy.Upstream) proxy.Upstream { return hostPreserver{Upstream: u} }

func TestHostIsInTheKey(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCacheWith(t, keepHost, func(w http.ResponseWriter, req *http.Request) {
			serveText(req.Host, "Cache-Control", "max-age=600")(w, req)
		})
		f := func(host, status string) {
			t.Helper()
			r.expect(r.get("/a.ts", "Host", host), 200, host, status)
		}
		f("one.example", "uri-miss")
		f("two.example", "uri-miss")
		f("one.example", "; hit")
	})
}

// A Location header invalidates only the object on the request's own host.
func TestInvalidationIsPerHost(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCacheWith(t, keepHost, serveText("x", "Cache-Control", "max-age=600", "Location", "/b.txt"))
		for _, host := range []string{"one.example", "two.example:8080"} {
			r.get("/b.txt", "Host", host)
		}
		r.do("POST", "/a.txt", "Host", "two.example:8080")
		r.expect(r.get("/b.txt", "Host", "two.example:8080"), 200, "x", "fwd=uri-miss")
		r.expect(r.get("/b.txt", "Host", "one.example"), 200, "x", "; hit")
	})
}

func TestCookies(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("hello", "Cache-Control", "max-age=600", "Set-Cookie", "a=1")).public()
		got := r.get("/a.ts", "Cookie", "b=2")
		r.expect(got, 200, "hello", "stored")
		if got.Header.Get("Set-Cookie") != "" || r.origin.requests("")[0].Header.Get("Cookie") != "" {
			t.Error("a segment's cookie passes")
		}
		r.expect(r.get("/a.ts"), 200, "hello", "; hit")
		got = r.get("/a.txt", "Cookie", "b=2")
		r.expect(got, 200, "hello", "fwd=uri-miss; fwd-status=200")
		if got.Header.Get("Set-Cookie") != "a=1" || r.origin.requests("/a.txt")[0].Header.Get("Cookie") != "b=2" {
			t.Error("cookies were removed for a non-media file")
		}
		r.expect(r.get("/a.txt"), 200, "hello", "fwd=")
		r = startCache(t, serveText("hello", "Cache-Control", "max-age=600", "Set-Cookie", "a=1"), func(o *Options) {
			o.Cookies = true
		}).public()
		for range 2 {
			if got := r.get("/a.ts"); got.Header.Get("Set-Cookie") != "a=1" {
				t.Error("-cache.cookies: a segment's cookie is taken out")
			}
		}
		r.expectOriginRequests("", 2)
	})
}

func TestCORS(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("hello", "Cache-Control", "max-age=600", "Vary", "Origin",
			"Access-Control-Allow-Origin", "http://one.example"))
		for site, want := range map[string]string{"http://one.example": "http://one.example", "http://two.example": ""} {
			got := r.get("/a.ts", "Origin", site)
			r.expect(got, 200, "hello", "")
			if got.Header.Get("Access-Control-Allow-Origin") != want || got.Header.Get("Vary") != "Origin" {
				t.Errorf("headers: %v", got.Header)
			}
		}
		r.expectOriginRequests("", 1+2) // the fill, and a probe for each site
		got := r.do("OPTIONS", "/a.ts", "Origin", "http://one.example", "Access-Control-Request-Method", "GET",
			"Access-Control-Request-Headers", "range")
		if got.StatusCode != 204 || got.Header.Get("Access-Control-Allow-Headers") != "range" {
			t.Errorf("preflight: %d %v", got.StatusCode, got.Header)
		}
		r.expectOriginRequests("", 1+2)
	})
}

// With -cache.media origin, stale-while-revalidate serves a stale live playlist immediately, even while the origin is
// down.
func TestOriginModeServesStalePlaylist(t *testing.T) {
	inBubble(t, func(t bubble) {
		var down atomic.Bool
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if down.Load() {
				panic(http.ErrAbortHandler)
			}
			serveText("#EXTM3U\n", "Cache-Control", "max-age=1, stale-while-revalidate=60, stale-if-error=0")(w, req)
		}, func(o *Options) { o.Media = mediaOrigin })
		r.get("/live/i.m3u8")
		down.Store(true)
		for range 3 {
			time.Sleep(5 * time.Second)
			r.expect(r.get("/live/i.m3u8"), 200, "#EXTM3U\n", "; hit")
		}
	})
}

// A fill's response that does not fit the viewer's request is closed before that request is proxied.
func TestUnusedResponseIsClosed(t *testing.T) {
	inBubble(t, func(t bubble) {
		closed := make(chan struct{})
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header.Get("Range") == "" {
				w.WriteHeader(http.StatusBadRequest)
				io.WriteString(w, "Requires Range header")
				http.NewResponseController(w).Flush()
				<-req.Context().Done()
				close(closed)
				return
			}
			select {
			case <-closed:
			case <-time.After(time.Minute):
				t.Error("the first response is still open")
			}
			servePartial("film", nil)(w, req)
		})
		// an open range, as for a growing file
		r.expect(r.get("/film.mp4", "Range", "bytes=0-9007199254740991"), 206, "film", "")
	})
}
