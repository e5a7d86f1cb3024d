package cache

import (
	"io"
	"net/http"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// countingOrigin responds with the number of requests so far for the path, and the headers given for that path.
func countingOrigin(headers map[string][]string) http.HandlerFunc {
	var mu sync.Mutex
	counts := map[string]int{}
	return func(w http.ResponseWriter, req *http.Request) {
		mu.Lock()
		if isCORSProbe := req.Header["Origin"] != nil && req.Header.Get("Range") == "bytes=0-0"; !isCORSProbe {
			counts[req.URL.Path]++
		}
		n := counts[req.URL.Path]
		mu.Unlock()
		serveText(strconv.Itoa(n), headers[req.URL.Path]...)(w, req)
	}
}

// A response to a request with Authorization is stored and shared only if the origin allows it (RFC 9111 §3.5).
func TestAuthorization(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, countingOrigin(map[string][]string{
			"/private.txt": {"Cache-Control", "max-age=60"},
			"/public.txt":  {"Cache-Control", "public, max-age=60"},
		}))
		f := func(path, credentials, body, status string) {
			t.Helper()
			var headers []string
			if credentials != "" {
				headers = []string{"Authorization", credentials}
			}
			r.expect(r.get(path, headers...), 200, body, status)
		}
		f("/private.txt", "Bearer a", "1", "fwd=uri-miss")
		f("/private.txt", "Bearer b", "2", "fwd=")
		f("/private.txt", "", "3", "fwd=")
		f("/public.txt", "Bearer a", "1", "stored")
		f("/public.txt", "", "1", "; hit")
		if got := r.origin.requests("/private.txt")[1].Header.Get("Authorization"); got != "Bearer b" {
			t.Errorf("the origin sees Authorization %q", got)
		}
	})
}

// Requests with different credentials do not share a fill.
func TestDifferentCredentialsDoNotCoalesce(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		both := make(chan struct{})
		var n atomic.Int32
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if n.Add(1) == 2 {
				close(both)
			}
			<-both
			serveText(req.Header.Get("Authorization"), "Cache-Control", "private")(w, req)
		})
		var wg sync.WaitGroup
		for _, who := range []string{"Bearer a", "Bearer b"} {
			wg.Go(func() { r.expect(r.get("/a.txt", "Authorization", who), 200, who, "") })
		}
		wg.Wait()
	})
}

// The cache honors the request directives of RFC 9111 §5.2.1.
func TestRequestDirectives(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, countingOrigin(map[string][]string{
			"/a.txt":     {"Cache-Control", "max-age=60"},
			"/stale.txt": {"Cache-Control", "max-age=0", "Last-Modified", "Sat, 02 Jan 1999 15:04:05 GMT"},
			"/im.txt":    {"Cache-Control", "max-age=60, immutable"},
		}))
		f := func(path, directives, body, status string) {
			t.Helper()
			time.Sleep(time.Nanosecond) // an age of 0 would satisfy max-age=0
			r.expect(r.get(path, "Cache-Control", directives), 200, body, status)
		}
		f("/a.txt", "", "1", "stored")
		f("/a.txt", "max-age=30", "1", "; hit")
		f("/a.txt", "no-cache", "2", "fwd=stale")
		f("/a.txt", "max-age=0", "3", "fwd=stale")
		f("/a.txt", "min-fresh=100", "4", "fwd=stale")
		f("/a.txt", "no-store", "4", "hit") // no-store allows using a stored response
		f("/b.txt", "no-store", "1", "fwd=request")
		f("/b.txt", "no-store", "2", "fwd=request")
		f("/stale.txt", "", "1", "stored")
		f("/stale.txt", "max-stale", "1", "hit")
		f("/stale.txt", "", "2", "fwd=stale")
		f("/im.txt", "", "1", "stored")
		f("/im.txt", "max-age=0", "1", "; hit") // RFC 8246 §2
		f("/im.txt", "no-cache", "2", "fwd=stale")
		r.expect(r.get("/a.txt", "Pragma", "no-cache"), 200, "5", "fwd=stale")
	})
}

func TestLifetimes(t *testing.T) {
	inBubble(t, func(t bubble) {
		old := "Sat, 02 Jan 1999 15:04:05 GMT"
		r := startCache(t, countingOrigin(map[string][]string{
			"/age.txt":       {"Cache-Control", "max-age=60", "Age", "60", "Etag", `"a"`},
			"/cdn.txt":       {"Cache-Control", "no-store", "CDN-Cache-Control", "max-age=60"},
			"/smaxage.txt":   {"Cache-Control", "max-age=0, s-maxage=60"},
			"/expires.txt":   {"Expires", "0", "Etag", `"a"`},
			"/heuristic.txt": {"Last-Modified", old},
			"/nothing.txt":   {},
			"/star.txt":      {"Cache-Control", "max-age=60", "Vary", "*"},
		}))
		f := func(path, body, status string) {
			t.Helper()
			r.get(path)
			r.expect(r.get(path), 200, body, status)
		}
		f("/age.txt", "1", "fwd=stale; fwd-status=304")
		f("/cdn.txt", "1", "; hit")
		f("/smaxage.txt", "1", "; hit")
		f("/heuristic.txt", "1", "; hit")
		f("/nothing.txt", "2", "fwd=")
		f("/star.txt", "2", "fwd=")
		if r.get("/cdn.txt").Header.Get("CDN-Cache-Control") == "" {
			t.Error("CDN-Cache-Control does not go downstream")
		}
		r.get("/expires.txt")
		r.expect(r.get("/expires.txt"), 200, "*", "fwd=stale; fwd-status=304")
	})
}

// An unsafe request also invalidates same-host URIs in Location and Content-Location (RFC 9111 §4.4).
func TestInvalidationByLocation(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Method == "PUT" {
				w.Header().Set("Location", "/other.txt?b=2&a=1")
				w.Header().Set("Content-Location", "http://elsewhere.example/third.txt")
			}
			serveText("x", "Cache-Control", "max-age=60")(w, req)
		})
		for _, path := range []string{"/a.txt", "/other.txt?a=1&b=2", "/third.txt"} {
			r.get(path)
		}
		r.do("PUT", "/a.txt")
		r.expect(r.get("/a.txt"), 200, "x", "fwd=uri-miss")
		r.expect(r.get("/other.txt?a=1&b=2"), 200, "x", "fwd=uri-miss")
		r.expect(r.get("/third.txt"), 200, "x", "; hit")
	})
}

// A HEAD response with another validator invalidates the cached object (RFC 9111 §4.3.5).
func TestHeadInvalidatesChangedObject(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		etag := atomic.Value{}
		etag.Store(`"a"`)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText("x", "Cache-Control", "max-age=0", "Etag", etag.Load().(string))(w, req)
		})
		r.get("/a.txt")
		r.expect(r.do("HEAD", "/a.txt"), 200, "", "")
		r.expect(r.get("/a.txt"), 200, "x", "fwd-status=304")
		etag.Store(`"b"`)
		r.expect(r.do("HEAD", "/a.txt"), 200, "", "")
		r.expect(r.get("/a.txt"), 200, "x", "fwd=uri-miss")
	})
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=60")
			http.Redirect(w, req, "/there.txt", http.StatusFound)
		})
		r.expect(r.get("/a.txt"), 302, "*", "stored")
		got := r.get("/a.txt")
		r.expect(got, 302, "*", "; hit")
		if got.Header.Get("Location") != "/there.txt" {
			t.Errorf("Location = %q", got.Header.Get("Location"))
		}
	})
}

// Every admission ticket is closed once, and counts every body byte.
func TestTickets(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("hello", "Cache-Control", "max-age=60"))
		gate := r.env.Gate.(*proxytest.FakeAdmitter)
		r.get("/a.txt")
		r.get("/a.txt")
		r.do("POST", "/a.txt")
		r.fastHit("/b.txt", false)
		r.get("/b.txt")
		r.fastHit("/b.txt", false)
		want := []int{5, 5, 5, 5, 5}
		proxytest.WaitFor(t, "all tickets are closed", func() bool { return gate.Count().Closes == len(want) })
		for i, ticket := range gate.Tickets() {
			if ticket.Bytes() != want[i] || ticket.Closes() != 1 {
				t.Errorf("ticket %d: %d bytes, closed %d times", i, ticket.Bytes(), ticket.Closes())
			}
		}
	})
}

func TestHitIsSubjectToAdmission(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("hello", "Cache-Control", "max-age=60"))
		r.get("/a.txt")
		r.env.Gate.(*proxytest.FakeAdmitter).RefuseAdmit = &proxy.Refusal{Reason: proxy.Full}
		if a := r.Hit(&proxy.FastRequest{Path: "/a.txt", Viewer: &proxy.Viewer{}}); a != nil {
			t.Error("a rejected viewer was served on the fast path")
		}
		if got := r.get("/a.txt"); got.StatusCode != 503 {
			t.Errorf("a rejected viewer got %d, want 503", got.StatusCode)
		}
	})
}

// A sendfileRecorder is a ResponseWriter that counts the writes whose source is a file.
type sendfileRecorder struct {
	http.ResponseWriter
	files int
}

func (f *sendfileRecorder) ReadFrom(src io.Reader) (int64, error) {
	if l, ok := src.(*io.LimitedReader); ok {
		src = l.R
	}
	if _, ok := src.(*os.File); ok {
		f.files++
	}
	return io.Copy(f.ResponseWriter, src)
}

// Disk hits reach the ResponseWriter as files, so that net/http can use sendfile.
func TestDiskHitsUseSendfile(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(600 << 10)
		r := startCache(t, serveFile(body, `"a"`), func(o *Options) { o.Dir, o.Disk = t.TempDir(), 64<<20 })
		r.get("/a.mp4")
		proxytest.WaitFor(t, "it is on disk", func() bool { return r.isOnDisk("/a.mp4") })
		r.emptyRAM()
		w := &sendfileRecorder{ResponseWriter: discardWriter{http.Header{}}}
		req, _ := http.NewRequest("GET", "/a.mp4", nil)
		r.ServeHTTP(w, req)
		if w.files != 3 {
			t.Errorf("%d chunks were sent as files, want 3", w.files)
		}
	})
}

type discardWriter struct{ h http.Header }

func (d discardWriter) Header() http.Header       { return d.h }
func (discardWriter) Write(b []byte) (int, error) { return len(b), nil }
func (discardWriter) WriteHeader(int)             {}

// RFC 9111 §3.5 would allow sharing an authorized response with must-revalidate, but origins do not mean that.
func TestRevalidationAndAuthorization(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		f := func(directive, body string) {
			t.Helper()
			r := startCache(t,
				countingOrigin(map[string][]string{"/a.txt": {"Cache-Control", "max-age=60, " + directive}}))
			r.expect(r.get("/a.txt", "Authorization", "Bearer a"), 200, "1", "")
			r.expect(r.get("/a.txt"), 200, body, "")
		}
		f("proxy-revalidate", "2")
		f("must-revalidate", "2")
		f("s-maxage=60", "1")
	})
}

// After a 304 for a different version, the cache repeats the request unconditionally (RFC 9111 §4.3.4).
func TestNotModifiedOfAnotherVersion(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		f := func(name, old, other string) {
			t.Helper()
			var n atomic.Int32
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				w.Header().Set("Cache-Control", "max-age=0")
				if len(req.Header["If-None-Match"])+len(req.Header["If-Modified-Since"]) > 0 {
					w.Header().Set(name, other)
					w.WriteHeader(http.StatusNotModified)
					return
				}
				serveText(strconv.Itoa(int(n.Add(1))), name, old)(w, req)
			})
			r.expect(r.get("/a.txt"), 200, "1", "stored")
			r.expect(r.get("/a.txt"), 200, "2", "stored")
			r.expectOriginRequests("", 3)
		}
		f("Etag", `"a"`, `"b"`)
		f("Last-Modified", "Sat, 02 Jan 1999 15:04:05 GMT", "Fri, 02 Jan 1998 15:04:05 GMT")
	})
}

// If If-Match fails for the cached object, the origin decides (RFC 9111 §4.3.2).
func TestFailedPreconditionIsForwarded(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		var n atomic.Int32
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			etag := `"` + strconv.Itoa(int(n.Load())) + `"`
			w.Header().Set("Cache-Control", "max-age=60")
			w.Header().Set("Etag", etag)
			if m := req.Header.Get("If-Match"); m != "" && m != etag {
				w.WriteHeader(http.StatusPreconditionFailed)
				return
			}
			serveText("version "+etag)(w, req)
		})
		r.get("/a.txt")
		n.Store(1)
		r.expect(r.get("/a.txt", "If-Match", `"0"`), 200, `version "0"`, "; hit")
		r.expect(r.get("/a.txt", "If-Match", `"1"`), 200, `version "1"`, "fwd=request")
		r.expect(r.get("/a.txt", "If-Match", `"2"`), 412, "", "fwd=request")
	})
}

// A suffix range of an empty object gives an empty 200 response (RFC 9110 §14.1.2).
func TestSuffixRangeOfEmptyObject(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("", "Cache-Control", "max-age=60"))
		for range 2 {
			r.expect(r.get("/a.txt", "Range", "bytes=-5"), 200, "", "")
		}
	})
}

// Concurrent requests share a response that has no lifetime, unless it has no-cache (RFC 9111 §4).
func TestResponseWithoutLifetimeIsCoalesced(t *testing.T) {
	f := func(code, requests int, headers ...string) {
		t.Helper()
		inBubble(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				time.Sleep(time.Second)
				for i := 0; i < len(headers); i += 2 {
					w.Header().Set(headers[i], headers[i+1])
				}
				w.WriteHeader(code)
				serveText("hello")(w, req)
			})
			for round := 1; round < 3; round++ {
				var wg sync.WaitGroup
				for range 6 {
					wg.Go(func() { r.expect(r.get("/a.txt"), code, "hello", "fwd=") })
				}
				wg.Wait()
				r.expectOriginRequests("", round*requests)
			}
			time.Sleep(time.Minute)
			if left := r.store.table.variants("/a.txt"); len(left) > 0 {
				t.Errorf("%d: %d unusable objects remain", code, len(left))
			}
		})
	}
	f(200, 1)
	f(404, 1)
	f(200, 6, "Cache-Control", "no-cache")
}
