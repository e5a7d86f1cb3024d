package cache

import (
	"cmp"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"weir/cache/purge"
	"weir/proxy"
)

// echoScheme responds after 100 ms with the scheme that an application would link to.
func echoScheme(headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		pass(100 * time.Millisecond)
		serveText(cmp.Or(req.Header.Get("X-Forwarded-Proto"), "http"), headers...)(w, req)
	}
}

func (r *testCache) getOver(scheme string, viewer int, target string) testResponse {
	r.t.Helper()
	if scheme == "https" {
		return r.getAs(viewer, target, tlsHeader, "1", "X-Forwarded-Proto", "http")
	}
	return r.getAs(viewer, target, "X-Forwarded-Proto", "https")
}

var schemes = []string{"http", "https"}

func TestPageIsStoredForEachScheme(t *testing.T) {
	for rule, fills := range map[string]int{"/other#ttl=1m": 2, "/#ttl=1m": 1} {
		inBubble(t, func(t bubble) {
			r := startCache(t, echoScheme("Content-Type", "text/html", "Cache-Control", "max-age=60"))
			r.setRules(rule)
			visit := func(requests int) {
				t.Helper()
				before := len(r.origin.requests(""))
				together(20, func(i int) { r.expect(r.getOver(schemes[i%2], 1+i, "/post"), 200, schemes[i%2], "") })
				if n := len(r.origin.requests("")) - before; n < min(requests, 2) || n > 2*requests {
					t.Errorf("%s: %d origin requests, want %d for each scheme", rule, n, requests)
				}
			}
			visit(10)
			for i := range 4 {
				r.getOver(schemes[i%2], 30+i, "/post")
			}
			visit(0)
			for _, scheme := range schemes {
				from := &proxy.Viewer{Addr: netip.MustParseAddrPort("192.0.2.1:1"), Secure: scheme == "https"}
				hit := r.Hit(&proxy.FastRequest{Path: "/post", Viewer: from})
				if hit == nil || string(hit.Body[0]) != scheme {
					t.Fatalf("%s: the fast path gives %+v", scheme, hit)
				}
				hit.Done(0)
			}
			for _, clear := range []func(){
				func() { r.purge(purge.Order{URL: "/post"}) }, func() { r.do("POST", "/post") },
			} {
				clear()
				for i := range 2 * fills {
					r.expect(r.getOver(schemes[i%2], 40+i, "/post"), 200, schemes[i%2], "fwd=")
				}
			}
		})
	}
}

func TestPlainCopyServesHTTPSUnlessItMayHaveLinks(t *testing.T) {
	f := func(target, want string, headers ...string) {
		inBubble(t, func(t bubble) {
			r := startCache(t, echoScheme(append(headers, "Cache-Control", "public, max-age=60")...))
			for viewer := range 3 {
				r.expect(r.getOver("http", 1+viewer, target), 200, "http", "")
			}
			from := &proxy.Viewer{Addr: netip.MustParseAddrPort("192.0.2.1:1"), Secure: true}
			hit := r.Hit(&proxy.FastRequest{Path: target, Viewer: from})
			if hit != nil {
				hit.Done(0)
			}
			if got := r.getOver("https", 9, target).body; got != want || (hit != nil) != (want == "http") {
				t.Errorf("%s with %v: %q, want %q; fast path: %v", target, headers, got, want, hit != nil)
			}
		})
	}
	f("/1.key", "http")
	f("/a.zip", "http", "Content-Type", "application/zip")
	f("/a.csv", "http", "Content-Type", "text/csv", "Content-Disposition", "attachment")
	f("/song", "http", "Content-Type", "audio/mpeg")
	f("/api", "https", "Content-Type", "application/json; charset=utf-8")
	f("/a.css", "https", "Content-Type", "text/css")
	f("/b.zip", "https", "Content-Type", "application/zip", "Vary", "X-Forwarded-Proto")
}

func TestMediaIsFetchedWithoutAScheme(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, echoScheme())
		r.expect(r.getOver("https", 1, "/a.mp4"), 200, "http", "stored")
		r.expect(r.getOver("http", 2, "/a.mp4"), 200, "http", "hit")
	})
}

func TestRedirectToHTTPSDoesNotShareThePage(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header["X-Forwarded-Proto"] == nil {
				echoViewer(301, "Cache-Control", "max-age=60", "Location", "https://a.test/me")(w, req)
				return
			}
			echoViewer(200)(w, req)
		})
		for viewer := 1; viewer <= 3; viewer++ {
			r.expect(r.getOver("http", viewer, "/me"), 301, "*", "")
			r.expect(r.getOver("https", viewer, "/me"), 200, viewerAddr(viewer)+"||", "")
		}
		r.expectOriginRequests("", 2+3)
	})
}

func TestOwnerConfirmsTheSchemeOfAPeer(t *testing.T) {
	for _, directives := range []string{"max-age=60", "no-store"} {
		inBubble(t, func(t bubble) {
			r := startCache(t, echoScheme("Content-Type", "text/html", "Cache-Control", directives))
			for _, scheme := range []string{"", "https", "", "https"} {
				got := r.get("/post", "Weir-Peer", "1", "X-Forwarded-Proto", scheme)
				r.expect(got, 200, cmp.Or(scheme, "http"), "")
				if confirmed := got.Header.Get(proxy.SchemeHeader); confirmed != scheme {
					t.Errorf("%s: %q is confirmed for %q", directives, confirmed, scheme)
				}
			}
		})
	}
}
