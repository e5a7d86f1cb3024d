package cache

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/policy/verdict"
)

// A checkingOrigin serves a file to requests that have the word "good" anywhere, as long as its status is 200.
type checkingOrigin struct {
	status, bodies atomic.Int32
	header         []string
}

func newCheckingOrigin(header ...string) *checkingOrigin {
	o := &checkingOrigin{header: header}
	o.status.Store(http.StatusOK)
	return o
}

func (o *checkingOrigin) serve(w http.ResponseWriter, req *http.Request) {
	var text strings.Builder
	req.Write(&text) //nolint:errcheck // a Builder does not fail
	switch status := int(o.status.Load()); {
	case status != http.StatusOK:
		w.WriteHeader(status)
	case !strings.Contains(text.String(), "good"):
		w.WriteHeader(http.StatusForbidden)
	default:
		if req.Header.Get("Range") != "bytes=0-0" && req.Header["If-None-Match"] == nil {
			o.bodies.Add(1)
		}
		serveText("media", o.header...)(w, req)
	}
}

var credentialKinds = map[string][]string{
	"ignored parameter": {"/a.mp4?token=good"},
	"keyed parameter":   {"/a.mp4?v=1&X-Amz-Signature=good"},
	"cookie":            {"/a.mp4", "Cookie", "id=good"},
	"header":            {"/a.pdf", "X-Api-Key", "good"},
}

func TestVerdictExpiresWithoutFetchingMediaAgain(t *testing.T) {
	for kind, request := range credentialKinds {
		for _, etag := range []string{`"a"`, ""} {
			t.Run(kind+etag, func(t *testing.T) {
				inBubble(t, func(t bubble) {
					o := newCheckingOrigin("Cache-Control", "max-age=86400, stale-while-revalidate=600", "Etag", etag)
					r := startCache(t, o.serve).public()
					get := func(header ...string) testResponse {
						return r.get(request[0], append(header, request[1:]...)...)
					}
					for range 3 {
						r.expect(get(), 200, "media", "fwd=")
						pass(verdict.TTL - time.Second)
						r.expect(get(), 200, "media", "hit; ttl=1;")
						pass(time.Second)
					}
					if n := o.bodies.Load(); n != 1 {
						t.Errorf("the origin sent the file %d times", n)
					}
					o.status.Store(http.StatusForbidden)
					path, query, _ := strings.Cut(request[0], "?")
					if r.Hit(&proxy.FastRequest{Path: path, Query: query, Viewer: &proxy.Viewer{}}) != nil {
						t.Error("the fast path serves it")
					}
					r.expect(get("Cache-Control", "max-stale"), 403, "", "")
					r.expect(get(), 403, "", "")
				})
			})
		}
	}
}

func TestVerdictIsWaived(t *testing.T) {
	for _, c := range []struct{ target, directives, rules string }{
		{"/a.mp4?token=good", "public, max-age=600", ""},
		{"/a.mp4?key=good", "s-maxage=600", ""},
		{"/a.mp4?key=good", "", "/#ttl=1h"},
		{"/a.mp4?key=good", "max-age=600", "/#unkeyed=key"},
		{"/a.mp4?v=good", "max-age=600", ""},
	} {
		inBubble(t, func(t bubble) {
			r := startCache(t, newCheckingOrigin("Cache-Control", c.directives).serve)
			r.setRules(c.rules)
			r.get(c.target)
			pass(verdict.TTL + time.Second)
			r.expect(r.get(c.target), 200, "media", "; hit")
		})
	}
}

func TestOnlyAcceptedViewersContinueWhileOriginIsDown(t *testing.T) {
	for _, failure := range []int32{http.StatusServiceUnavailable, http.StatusTooManyRequests} {
		inBubble(t, func(t bubble) {
			o := newCheckingOrigin("Etag", `"a"`)
			r := startCache(t, o.serve).public()
			f := func(client string, want int, header ...string) {
				t.Helper()
				if got := r.get("/1.ts?key=good", append(header, clientHeader, client)...); got.StatusCode != want {
					t.Errorf("%s got %d, want %d", client, got.StatusCode, want)
				}
			}
			for _, client := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.3"} {
				f(client, 200)
			}
			pass(verdict.TTL)
			o.status.Store(http.StatusForbidden)
			f("192.0.2.2", 403)
			o.status.Store(failure)
			for range 3 {
				f("192.0.2.1", 200)
				f("192.0.2.1", 503, "Via", "1.1 weir-lower")
				f("192.0.2.2", 503)
				f("192.0.2.9", 503)
				pass(verdict.Grace - time.Second)
			}
			f("192.0.2.3", 503)
		})
	}
}

// A lower tier or a peer does not start the verdict's time again.
func TestVerdictAgesAcrossEdges(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := newCheckingOrigin("Etag", `"a"`, "Age", "600")
		upper := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if o.status.Load() == http.StatusForbidden { // the check in the background must not overtake the hit
				<-time.After(100 * time.Millisecond)
			}
			o.serve(w, req)
		})
		lower := startCache(t, upper.edge.Config.Handler.ServeHTTP)
		upper.get("/1.ts?key=good")
		o.status.Store(http.StatusForbidden)
		pass(verdict.TTL - time.Second)
		lower.expect(lower.get("/1.ts?key=good"), 200, "media", "")
		pass(time.Second)
		lower.expect(lower.get("/1.ts?key=good"), 403, "", "")
	})
}

func TestQueryThatTheOriginIgnoresNeedsNoVerdict(t *testing.T) {
	for name, c := range map[string]struct {
		withoutQuery http.HandlerFunc
		want         int
	}{
		"same file":  {serveText("media", "Etag", `"a"`), 200},
		"ranges":     {serveFile("media", `"a"`), 200},
		"other ETag": {serveText("media", "Etag", `"b"`), 503},
		"weak ETag":  {serveText("media", "Etag", `W/"a"`), 503},
		"other size": {serveText("preview", "Etag", `"a"`), 503},
		"private":    {serveText("media", "Etag", `"a"`, "Cache-Control", "private"), 503},
		"refused":    {echoViewer(http.StatusForbidden), 503},
	} {
		for path, fills := range map[string]int{"/a.mp4": 1, "/a.css": 2} {
			t.Run(name+path, func(t *testing.T) {
				inBubble(t, func(t bubble) {
					o := newCheckingOrigin("Etag", `"a"`, "Cache-Control", "max-age=86400")
					r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
						if req.URL.RawQuery == "" {
							c.withoutQuery(w, req)
							return
						}
						o.serve(w, req)
					})
					for _, step := range [][2]int{{1, 1}, {1, 1}, {2, fills + 1}, {3, fills + 1}} {
						r.getAs(step[0], path+"?t=good")
						pass(time.Second)
						r.expectOriginRequests("", step[1])
					}
					o.status.Store(http.StatusServiceUnavailable)
					pass(verdict.TTL)
					r.expect(r.getAs(4, path+"?t=good"), c.want, "*", "")
				})
			})
		}
	}
}

func TestExpiredLinkEndsAlthoughHeadIsUnguarded(t *testing.T) {
	for _, etag := range []string{`"a"`, ""} {
		for _, serve := range []http.HandlerFunc{
			serveFile("media", etag), serveText("media", "Etag", etag, "Cache-Control", "max-age=600"),
		} {
			inBubble(t, func(t bubble) {
				var isExpired atomic.Bool
				r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
					if req.Method == http.MethodGet && (isExpired.Load() || !isGood(req)) {
						w.WriteHeader(http.StatusForbidden)
						return
					}
					serve(w, req)
				})
				for viewer := range 2 {
					r.expect(r.getAs(1+viewer, "/a.mp4?md5=good"), 200, "media", "")
					pass(verdict.TTL)
				}
				r.expect(r.getAs(1, "/a.mp4?md5=good"), 200, "media", "fwd-status=")
				isExpired.Store(true)
				pass(verdict.TTL)
				r.expect(r.getAs(3, "/a.mp4?md5=good"), 403, "", "")
			})
		}
	}
}

func TestQueryIsTestedAgainOnlyAfterAFailure(t *testing.T) {
	for status, want := range map[int]int{http.StatusServiceUnavailable: 2, http.StatusForbidden: 1} {
		inBubble(t, func(t bubble) {
			o, tests := newCheckingOrigin("Etag", `"a"`, "Cache-Control", "max-age=86400"), make(chan bool, 10)
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if req.URL.RawQuery == "" {
					tests <- true
					w.WriteHeader(status)
					return
				}
				o.serve(w, req)
			})
			for viewer := range 4 {
				r.getAs(viewer+1, "/a.mp4?t=good")
				pass(verdict.TTL * 2 / 3)
			}
			if len(tests) != want {
				t.Errorf("status %d: %d requests without the query, want %d", status, len(tests), want)
			}
		})
	}
}

func TestAcceptedViewerDoesNotWaitForASilentOrigin(t *testing.T) {
	for status, want := range map[int32]int{http.StatusGatewayTimeout: 200, http.StatusForbidden: 403} {
		inBubble(t, func(t bubble) {
			o := newCheckingOrigin("Etag", `"a"`, "Cache-Control", "max-age=86400")
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if o.status.Load() != http.StatusOK {
					pass(3 * staleWait)
				}
				o.serve(w, req)
			})
			r.getAs(1, "/1.ts?key=good")
			r.getAs(1, "/2.ts?key=good")
			pass(verdict.TTL)
			o.status.Store(status)
			began := time.Now()
			r.expect(r.getAs(1, "/1.ts?key=good"), 200, "media", "stale")
			if waited := time.Since(began); waited != staleWait {
				t.Errorf("the viewer has waited %v", waited)
			}
			if r.getAs(2, "/1.ts?key=good").StatusCode == http.StatusOK {
				t.Error("a new viewer is served")
			}
			r.expect(r.getAs(1, "/2.ts?key=good"), want, "*", "") // a slow refusal holds for the other files too
		})
	}
}
