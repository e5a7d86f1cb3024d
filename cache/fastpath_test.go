package cache

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// fastHit requests path through the fast path. It returns nil if the fast path declines.
func (r *testCache) fastHit(path string, head bool) (*http.Response, string) {
	r.t.Helper()
	v := &proxy.Viewer{Path: path, Addr: netip.MustParseAddrPort(r.viewer + ":1")}
	a := r.Hit(&proxy.FastRequest{Head: head, Host: "edge", Path: path, Viewer: v})
	if a == nil {
		return nil, ""
	}
	var b bytes.Buffer
	b.Write(a.Header)
	for _, p := range a.Body {
		b.Write(p)
	}
	a.Done(int64(b.Len() - len(a.Header)))
	method := "GET"
	if head {
		method = "HEAD"
	}
	res, err := http.ReadResponse(bufio.NewReader(&b), &http.Request{Method: method})
	if err != nil {
		r.t.Fatalf("%s: %v", path, err)
	}
	body, err := io.ReadAll(res.Body)
	if err != nil {
		r.t.Fatalf("%s: %v", path, err)
	}
	return res, string(body)
}

// The fast path produces the same responses as ServeHTTP.
func TestFastPathMatchesServeHTTP(t *testing.T) {
	inBubble(t, func(t bubble) {
		long := randomBytes(2<<20 + 17)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			headers := []string{
				"Cache-Control", "max-age=600", "Etag", `"a"`, "X-Two", "1", "X-Two", "2",
				"Cache-Status", "shield; hit",
			}
			switch req.URL.Path {
			case "/none.txt":
				http.NotFound(w, req)
			case "/empty.txt":
				serveText("", headers...)(w, req)
			case "/x":
				serveText("hello", append(headers, "Content-Type", "video/mp2t")...)(w, req)
			case "/long.ts":
				serveText(long, headers...)(w, req)
			default:
				serveText("hello", headers...)(w, req)
			}
		})
		f := func(path string) {
			t.Helper()
			r.get(path, "Origin", "http://player.example")
			synctest.Wait() // let the fill end
			for _, head := range []bool{false, true} {
				method := map[bool]string{false: "GET", true: "HEAD"}[head]
				want := r.do(method, path)
				var got *http.Response
				var body string
				// the fill may not have ended yet
				proxytest.WaitFor(t, method+" "+path+" is on the fast path", func() bool {
					got, body = r.fastHit(path, head)
					return got != nil
				})
				if got.StatusCode != want.StatusCode || body != want.body || got.ContentLength != want.ContentLength {
					t.Errorf("%s %s: %d, %d of %d bytes; ServeHTTP gives %d, %d of %d", method, path,
						got.StatusCode, len(body), got.ContentLength, want.StatusCode, len(want.body),
						want.ContentLength)
				}
				for name := range want.Header {
					if name != "Connection" && name != "Age" &&
						strings.Join(got.Header[name], ", ") != strings.Join(want.Header[name], ", ") {
						t.Errorf("%s %s: %s: %q, ServeHTTP gives %q", method, path, name, got.Header[name],
							want.Header[name])
					}
				}
				for name := range got.Header {
					if want.Header[name] == nil {
						t.Errorf("%s %s: unexpected header %s", method, path, name)
					}
				}
			}
		}
		f("/a.txt")
		f("/a.ts")
		f("/x")
		f("/empty.txt")
		f("/long.ts")
	})
}

func TestFastPathDeclines(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			switch req.URL.Path {
			case "/vary.txt":
				serveText("x", "Cache-Control", "max-age=600", "Vary", "Accept-Language")(w, req)
			case "/stale.txt":
				serveText("x", "Cache-Control", "max-age=0", "Etag", `"a"`)(w, req)
			case "/no.txt":
				serveText("x", "Cache-Control", "no-store")(w, req)
			case "/page/login.ts": // a possible denial: a viewer with a cookie may get the segment
				serveText("x", "Cache-Control", "max-age=600", "Content-Type", "text/html")(w, req)
			}
		})
		for _, path := range []string{"/vary.txt", "/stale.txt", "/no.txt", "/page/login.ts", "/never.txt"} {
			if path != "/never.txt" {
				r.get(path)
			}
			if res, body := r.fastHit(path, false); res != nil {
				t.Errorf("%s: %d %q is on the fast path", path, res.StatusCode, body)
			}
		}
	})
}

// What players send takes the fast path, unless the origin has to be asked.
func TestFastPathServesPlayers(t *testing.T) {
	inBubble(t, func(t bubble) {
		segment := randomBytes(600_000)
		list := "#EXTM3U\n#EXT-X-TARGETDURATION:2\n" + strings.Repeat("#EXTINF:2,\na.ts\n", 500) + "#EXT-X-ENDLIST\n"
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			body := segment
			if req.URL.Path == "/a.m3u8" {
				body = list
			}
			serveText(body, "Cache-Control", "max-age=600", "Etag", `"a"`)(w, req)
		}, func(o *Options) { o.WriteTimeout = defaultWriteTimeout })
		r.get("/a.m3u8", "Accept-Encoding", "identity")
		r.get("/a.ts")
		r.get("/other/b.ts")
		synctest.Wait() // let the fills end
		const declined = ""
		f := func(p proxy.FastRequest, wantStatus, wantBody string) {
			t.Helper()
			p.IsExtended = true
			p.Viewer = &proxy.Viewer{Path: p.Path}
			var status, body string
			if h := r.Cache.Hit(&p); h != nil {
				status, body = strings.Fields(string(h.Header))[1], string(bytes.Join(h.Body, nil))
				h.Done(int64(len(body)))
			}
			if status != wantStatus || body != wantBody {
				t.Errorf("%+v: %q with %d bytes, want %q with %d", p, status, len(body), wantStatus, len(wantBody))
			}
			if n := r.fastPath.bytes.Load(); n != 0 {
				t.Errorf("%+v: %d bytes stay reserved", p, n)
			}
		}
		f(proxy.FastRequest{Path: "/a.m3u8", IfNoneMatch: `W/"a"`}, "304", "")
		f(proxy.FastRequest{Path: "/a.m3u8", IfNoneMatch: `"b"`}, "200", list)
		f(proxy.FastRequest{Path: "/a.m3u8", IfModifiedSince: "Fri, 01 Jan 2100 00:00:00 GMT"}, "304", "")
		f(proxy.FastRequest{Path: "/a.m3u8", RewriteLimit: int64(len(list))}, "200", list)
		f(proxy.FastRequest{Path: "/a.m3u8", RewriteLimit: int64(len(list) - 1)}, declined, "")
		f(proxy.FastRequest{Path: "/a.ts", Range: "bytes=0-"}, "206", segment)
		f(proxy.FastRequest{Path: "/a.ts", Range: "bytes=262143-524288"}, "206", segment[262143:524289])
		f(proxy.FastRequest{Path: "/a.ts", Range: "bytes=0-600000"}, declined, "")
		f(proxy.FastRequest{Path: "/a.ts", Range: "bytes=0-1,5-6"}, declined, "")
		f(proxy.FastRequest{Path: "/a.ts", CacheControl: "no-cache"}, "200", segment)
		f(proxy.FastRequest{Path: "/other/b.ts", CacheControl: "no-cache"}, declined, "")
		f(proxy.FastRequest{Path: "/a.m3u8", AcceptEncoding: "gzip"}, declined, "") // compression would block
		compressed := r.get("/a.m3u8", "Accept-Encoding", "gzip").body
		f(proxy.FastRequest{Path: "/a.m3u8", AcceptEncoding: "gzip"}, "200", compressed)
	})
}

func TestLongRangesKeepTheWriteTimeout(t *testing.T) {
	f := func(timeout time.Duration, byteRange string, wantFast bool) {
		inBubble(t, func(t bubble) {
			r := startCache(t, serveText(randomBytes(5<<20), "Cache-Control", "max-age=600"), func(o *Options) {
				o.WriteTimeout, o.Memory = timeout, 256<<20
			})
			r.get("/a.mp4")
			synctest.Wait() // let the fill end
			h := r.Hit(&proxy.FastRequest{Path: "/a.mp4", Viewer: &proxy.Viewer{}, IsExtended: true, Range: byteRange})
			if (h != nil) != wantFast {
				t.Errorf("timeout %v, %s: on the fast path is %v", timeout, byteRange, h != nil)
			}
			if h != nil {
				h.Done(0)
			}
		})
	}
	f(30*time.Second, "bytes=0-", false)
	f(30*time.Second, "bytes=0-999999", true)
	f(5*time.Minute, "bytes=0-999999", false)
	f(5*time.Minute, "bytes=0-999", true)
}

// Slow viewers of one segment count once toward the pinned bytes. Those of many leave room for plain requests.
func TestSlowViewersLeaveRoomOnFastPath(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText(randomBytes(1<<20), "Cache-Control", "max-age=600"))
		for n := range 6 {
			r.get("/" + strconv.Itoa(n) + ".ts")
		}
		synctest.Wait() // let the fills end
		var held []*proxy.FastResponse
		f := func(n int, isHTTP2, want bool) {
			t.Helper()
			p := &proxy.FastRequest{Path: "/" + strconv.Itoa(n) + ".ts", Viewer: &proxy.Viewer{}}
			p.IsExtended, p.IsHTTP2 = isHTTP2, isHTTP2
			h := r.Hit(p)
			if h != nil {
				held = append(held, h)
			}
			if (h != nil) != want {
				t.Errorf("%s, HTTP/2 %v, with %d held: on the fast path is %v", p.Path, isHTTP2, len(held), h != nil)
			}
		}
		for n := range 100 {
			f(n%3, true, true)
		}
		f(3, false, true)
		f(4, true, false) // a sixteenth of the RAM tier is pinned
		f(5, false, true)
		for _, h := range held {
			h.Done(0)
		}
		if n := r.fastPath.bytes.Load(); n != 0 {
			t.Errorf("%d bytes stay reserved", n)
		}
	})
}

// Flow control can hold up a short body, so admission control must be able to end it.
func TestShortHTTP2HitsCanBeEnded(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText(randomBytes(20_000), "Cache-Control", "max-age=600"))
		r.get("/a.ts")
		synctest.Wait() // let the fill end
		gate := &stopperRecorder{Admitter: proxy.Open}
		r.env.Gate = gate
		for _, isHTTP2 := range []bool{false, true} {
			p := &proxy.FastRequest{Path: "/a.ts", Viewer: &proxy.Viewer{}, IsExtended: true, IsHTTP2: isHTTP2, Served: gate}
			r.Hit(p).Done(0)
			if gate.hasStopper != isHTTP2 {
				t.Errorf("HTTP/2 %v: can be ended is %v", isHTTP2, gate.hasStopper)
			}
		}
	})
}

type stopperRecorder struct {
	proxy.Admitter
	hasStopper bool
}

func (*stopperRecorder) End() {}

func (g *stopperRecorder) Admit(ctx context.Context, v *proxy.Viewer) (proxy.Ticket, error) {
	g.hasStopper = proxy.StopperFrom(ctx) != nil
	return g.Admitter.Admit(ctx, v)
}

func BenchmarkFastPathHit(b *testing.B) {
	r := startCache(b, serveText(randomBytes(2000), "Cache-Control", "max-age=600", "Etag", `"a"`,
		"Content-Type", "video/mp2t"))
	r.get("/a.ts")
	p := &proxy.FastRequest{Host: "edge", Path: "/a.ts", Viewer: &proxy.Viewer{Path: "/a.ts"}}
	b.ReportAllocs()
	for b.Loop() {
		a := r.Hit(p)
		a.Done(2000)
	}
}

func TestHitAllocations(t *testing.T) {
	r := startCache(t, serveFile(randomBytes(2000), `"a"`))
	r.env.Gate = proxy.Open
	r.get("/a.ts")
	proxytest.WaitFor(t, "the fill has ended", func() bool { res, _ := r.fastHit("/a.ts", false); return res != nil })
	p := &proxy.FastRequest{Host: "edge", Path: "/a.ts", Viewer: &proxy.Viewer{Path: "/a.ts"}}
	if n := minAllocs(func() { r.Hit(p).Done(2000) }); n > 0 {
		t.Errorf("%v allocations per hit on the fast path, want 0", n)
	}
	w, req := discardWriter{http.Header{}}, httptest.NewRequest("GET", "/a.ts", nil)
	req = req.WithContext(proxy.WithViewer(req.Context(), p.Viewer)) // as the front does
	if n := minAllocs(func() { r.ServeHTTP(w, req) }); n > 11 {
		t.Errorf("%v allocations per hit through net/http, want at most 11", n)
	}
}

// minAllocs returns the fewest allocations of several calls of f. Under the race detector, sync.Pool drops items at
// random.
func minAllocs(f func()) float64 {
	least := math.Inf(1)
	for range 20 {
		least = min(least, testing.AllocsPerRun(1, f))
	}
	return least
}

// Only large objects that several viewers have requested without TLS are sent by reference.
func TestPopularHitsAreZeroCopy(t *testing.T) {
	isMapped := runtime.GOOS == "linux" && strconv.IntSize == 64 // elsewhere, chunks are on the Go heap
	f := func(size int, secure, want bool) {
		inBubble(t, func(t bubble) {
			r := startCache(t, serveText(randomBytes(size), "Cache-Control", "max-age=600"))
			r.get("/a.ts")
			synctest.Wait() // let the fill end
			for i := range 10 {
				h := r.Hit(&proxy.FastRequest{Path: "/a.ts", Viewer: &proxy.Viewer{Path: "/a.ts", Secure: secure}})
				if i == 0 && h.ZeroCopy || i == 9 && h.ZeroCopy != want {
					t.Errorf("%d bytes, TLS %v: ZeroCopy of hit %d is %v", size, secure, i, h.ZeroCopy)
				}
				h.Done(0)
			}
		})
	}
	f(600_000, false, isMapped)
	f(600_000, true, false)
	f(2000, false, false)
}
