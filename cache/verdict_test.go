package cache

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/verdict"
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
		if req.Method == http.MethodGet && req.Header["If-None-Match"] == nil {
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
					r := startCache(t, o.serve)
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
			r := startCache(t, o.serve)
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
		upper := startCache(t, o.serve)
		lower := startCache(t, upper.edge.Config.Handler.ServeHTTP)
		upper.get("/1.ts?key=good")
		o.status.Store(http.StatusForbidden)
		pass(verdict.TTL - time.Second)
		lower.expect(lower.get("/1.ts?key=good"), 200, "media", "")
		pass(time.Second)
		lower.expect(lower.get("/1.ts?key=good"), 403, "", "")
	})
}
