package cache

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// twoVersionOrigin serves a 3 MiB file of all 'A' or all 'B', depending on version. It ignores If-Range.
func twoVersionOrigin(version *atomic.Int32, name string, validators [2]string) http.HandlerFunc {
	const size = 3 << 20
	return func(w http.ResponseWriter, req *http.Request) {
		v := version.Load()
		body := strings.Repeat(string('A'+v), size)
		h := w.Header()
		h.Set(name, validators[v])
		h.Set("Date", time.Now().UTC().Format(http.TimeFormat))
		h.Set("Cache-Control", "max-age=600")
		h.Set("Accept-Ranges", "bytes")
		h.Set("Content-Type", "video/mp4")
		var from, to int
		if n, _ := fmt.Sscanf(req.Header.Get("Range"), "bytes=%d-%d", &from, &to); n == 2 {
			to = min(to, size-1)
			h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, to, size))
			h.Set("Content-Length", strconv.Itoa(to-from+1))
			w.WriteHeader(http.StatusPartialContent)
			io.WriteString(w, body[from:to+1]) //nolint:errcheck // the cache sees a failed write
			return
		}
		io.WriteString(w, body) //nolint:errcheck // the cache sees a failed write
	}
}

// Slices of different versions are never combined, whichever validator distinguishes them.
func TestSlicesOfTwoVersions(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		f := func(name, before, after string) {
			t.Helper()
			var version atomic.Int32
			r := startCache(t, twoVersionOrigin(&version, name, [2]string{before, after}))
			if got := r.get("/v.mp4", "Range", "bytes=0-9"); got.StatusCode != http.StatusPartialContent {
				t.Errorf("%s: %d", name, got.StatusCode)
			}
			version.Store(1)
			got := r.get("/v.mp4")
			if a, b := strings.Contains(got.body, "A"), strings.Contains(got.body, "B"); got.err == nil && a && b {
				t.Errorf("%s from %s to %s: a body of both versions", name, before, after)
			}
			if got := r.get("/v.mp4"); got.err != nil || got.body != strings.Repeat("B", 3<<20) {
				t.Errorf("%s: afterwards %d, %v", name, got.StatusCode, got.err)
			}
		}
		f("Etag", `"a"`, `"b"`)
		f("Etag", `"a"`, `W/"b"`)
		hourAgo := time.Now().Add(-time.Hour).UTC()
		f("Last-Modified", hourAgo.Format(http.TimeFormat), hourAgo.Add(time.Minute).Format(http.TimeFormat))
	})
}

// A failed If-Range selects the whole object (RFC 9110 §13.1.5), even if the range is past its end.
func TestFailedIfRangePastEnd(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveFile("the new file", `"new"`))
		r.expect(r.get("/f.mp4", "Range", "bytes=5000000-", "If-Range", `"old"`), 200, "the new file", "")
		r.expect(r.get("/f.mp4", "Range", "bytes=5000000-5000009", "If-Range", `"old"`), 200, "the new file", "")
	})
}

// A 416 describes one range and not the object, so it is not stored despite max-age.
func Test416IsNotStored(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "public, max-age=600")
			if req.Header.Get("Range") != "" {
				w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
				return
			}
			io.WriteString(w, "all of it") //nolint:errcheck // the cache sees a failed write
		})
		if got := r.get("/f.mp4", "Range", "bytes=5000000-5000001"); got.StatusCode != 416 {
			t.Errorf("%d", got.StatusCode)
		}
		r.expect(r.get("/f.mp4"), 200, "all of it", "")
	})
}

// The response to a GET that was in flight during a successful PUT is not served to later requests.
func TestPutInvalidatesFillInFlight(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		release, requested := make(chan struct{}), make(chan struct{}, 9)
		var version atomic.Int32
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Method == http.MethodPut {
				version.Add(1)
				w.WriteHeader(http.StatusNoContent)
				return
			}
			v := version.Load()
			if v == 0 {
				requested <- struct{}{}
				<-release
			}
			w.Header().Set("Cache-Control", "max-age=600")
			fmt.Fprintf(w, "version %d", v)
		})
		first := make(chan testResponse)
		go func() { first <- r.get("/a.txt") }()
		<-requested
		r.do(http.MethodPut, "/a.txt")
		close(release)
		<-first // either version is correct for this request
		r.expect(r.get("/a.txt"), 200, "version 1", "")
	})
}

// Request headers that are not part of the key cannot affect what other viewers get.
func TestUnkeyedHeadersCannotPoisonCache(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			if o := req.Header.Get("Origin"); o != "" {
				w.Header().Set("Access-Control-Allow-Origin", o)
			}
			for name := range req.Header {
				switch name {
				case "Accept", "Accept-Encoding", "Accept-Language", "User-Agent", "Via", "X-Api-Version", "Origin":
				default:
					fmt.Fprintf(w, "%s ", name)
				}
			}
		})
		poison := []string{"X-Original-URL", "/evil", "X-Host", "evil", "X-HTTP-Method-Override", "DELETE",
			"X-Method-Override", "DELETE",
			"X-Rewrite-URL", "/evil", "X-Forwarded-Scheme", "http", "X-Forwarded-Prefix", "/evil", "Forwarded",
			"for=evil", "X-Real-IP", "6.6.6.6"}
		r.expect(r.getAs(1, "/a.json", poison...), 200, "X-Forwarded-For ", "stored")
		r.expect(r.get("/a.json", poison...), 200, "", "stored")
		for _, name := range []string{"/a.ts", "/a.m3u8"} { // the first fill is for its viewer alone
			r.expect(r.get(name, append(poison, "X-Anything", "else")...), 200, "*", "stored")
			r.expect(r.getAs(2, name, poison...), 200, "*", "fwd=")
			for _, o := range r.store.table.variants(name) {
				if text := r.textOf(o).text; len(text) > 0 {
					t.Errorf("the shared copy of %s was fetched with %s", name, text)
				}
			}
		}

		r.get("/c.json", "Origin", "https://evil.example")
		if got := r.get("/c.json", "Origin", "https://good.example").Header.Get(
			"Access-Control-Allow-Origin"); got != "https://good.example" {
			t.Errorf("allowed for %q", got)
		}
	})
}

// An Upgrade header bypasses the cache only if Connection lists it (RFC 9110 §7.8).
func TestUpgradeWithoutConnectionIsCached(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			io.WriteString(w, "body") //nolint:errcheck // the cache sees a failed write
		})
		r.expect(r.get("/a.ts"), 200, "body", "stored")
		r.expect(r.get("/a.ts", "Upgrade", "websocket"), 200, "body", "hit")
		r.expect(r.get("/a.ts", "Upgrade", "websocket", "Connection", "close"), 200, "body", "hit")
	})
}

// Fast-path hits to stalled viewers pin at most an eighth of the RAM tier.
func TestFastPathPinsAreBounded(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			w.Header().Set("Etag", `"a"`)
			http.ServeContent(w, req, "f.mp4", time.Time{}, strings.NewReader(strings.Repeat("x", 900<<10)))
		}, func(o *Options) { o.Memory = 16 << 20 })
		var held int64
		var hits []*proxy.FastResponse
		for i := range 30 {
			p := fmt.Sprintf("/f%d.mp4", i)
			if got := r.get(p); got.StatusCode != 200 || got.err != nil {
				t.Fatalf("with %d fast-path hits pending: %d %v", len(hits), got.StatusCode, got.err)
			}
			if h := r.Hit(&proxy.FastRequest{Path: p, Viewer: &proxy.Viewer{Protocol: "http", Path: p}}); h != nil {
				hits = append(hits, h)
				held += 900 << 10
			}
		}
		if len(hits) == 0 || held > 2<<20 {
			t.Errorf("%d fast-path hits pin %d bytes of 16 MiB", len(hits), held)
		}
		for _, h := range hits {
			h.Done(0)
		}
		if h := r.Hit(&proxy.FastRequest{Path: "/f29.mp4",
			Viewer: &proxy.Viewer{Protocol: "http", Path: "/f29.mp4"}}); h == nil {
			t.Error("no fast-path hit although nothing is pinned")
		} else {
			h.Done(0)
		}
	})
}

// The fill of a continuous stream ends after its last viewer has left.
func TestContinuousFillEndsWithoutViewers(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		f := func(headers ...string) {
			t.Helper()
			var open atomic.Int32
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				open.Add(1)
				defer open.Add(-1)
				for i := 0; i < len(headers); i += 2 {
					w.Header().Set(headers[i], headers[i+1])
				}
				w.Header().Set("Content-Type", "audio/mpeg")
				tick := time.NewTicker(20 * time.Millisecond)
				defer tick.Stop()
				for req.Context().Err() == nil {
					fmt.Fprintf(w, "%08d", 1)
					w.(http.Flusher).Flush()
					<-tick.C
				}
			})
			for range 3 {
				res, err := r.client.Get(r.edge.URL + "/radio.mp3")
				if err != nil {
					t.Fatal(err)
				}
				io.ReadFull(res.Body, make([]byte, 8)) //nolint:errcheck // only the start matters
				res.Body.Close()
			}
			proxytest.WaitFor(t, "no pull without a viewer", func() bool { return open.Load() == 0 })
		}
		f("Cache-Control", "no-cache")
	})
}

// A read that needs a slice fails immediately once the cache has stopped.
func TestSliceFailsAfterShutdown(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveFile(randomBytes(3<<20), `"a"`))
		r.get("/f.mp4", "Range", "bytes=0-9")
		o, _ := r.store.table.find("/f.mp4", http.Header{})
		stopped := func(yes bool) {
			r.background.mu.Lock()
			defer r.background.mu.Unlock()
			r.background.stopped = yes
		}
		stopped(true)
		defer stopped(false)
		rd := o.NewReader(2<<20, -1)
		defer rd.Close()
		if p, err := rd.Next(t.Context()); err == nil {
			t.Errorf("%d bytes", p.N)
			p.Close()
		}
	})
}

// Every kind of error response is reported to the admission ticket.
func TestErrorsAreReportedToAdmission(t *testing.T) {
	inBubble(t, func(t bubble) {
		gate := &proxytest.FakeAdmitter{}
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			switch req.URL.Path {
			case "/none.ts":
				w.WriteHeader(http.StatusNotFound)
			case "/private.ts":
				w.Header().Set("Cache-Control", "private")
				w.WriteHeader(http.StatusForbidden)
			default:
				io.WriteString(w, "body") //nolint:errcheck // the cache sees a failed write
			}
		}).public()
		r.env.Gate = gate
		f := func(want int, do func()) {
			t.Helper()
			before := len(gate.Tickets())
			do()
			for _, ticket := range gate.Tickets()[before:] {
				proxytest.WaitFor(t, "the ticket is closed", func() bool { return ticket.Closes() == 1 })
				if n := ticket.Failures(); min(n, 1) != want {
					t.Errorf("%s failed %d times, want %d", ticket.Viewer.Path, n, want)
				}
			}
		}
		get := func(path string, headers ...string) func() { return func() { r.get(path, headers...) } }
		hit := func(path string) func() {
			return func() {
				proxytest.WaitFor(t, path+" is on the fast path", func() bool { // the fill may not have ended yet
					h := r.Hit(&proxy.FastRequest{Path: path, Viewer: &proxy.Viewer{Protocol: "http", Path: path}})
					if h != nil {
						h.Done(0)
					}
					return h != nil
				})
			}
		}
		f(0, get("/a.ts"))
		f(0, get("/a.ts"))
		f(0, hit("/a.ts"))
		f(1, get("/a.ts", "Range", "bytes=100-"))
		f(1, get("/none.ts"))
		f(1, get("/none.ts"))
		f(1, hit("/none.ts"))
		f(1, get("/private.ts"))
		f(1, get("/private.ts"))
		f(1, get("/b.ts", "Cache-Control", "only-if-cached"))
	})
}
