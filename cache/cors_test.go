package cache

import (
	"bufio"
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/cache/internal/cors"
	"weir/proxy"
)

const trustedSite, otherSite = "https://trusted.example", "https://other.example"

// serveCORS allows trustedSite to read files outside /private/ with credentials. headers are in every response.
func serveCORS(headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Origin") == trustedSite && !strings.HasPrefix(req.URL.Path, "/private/") {
			w.Header().Set("Access-Control-Allow-Origin", trustedSite)
			w.Header().Set("Access-Control-Allow-Credentials", "true")
		}
		serveText("hello", headers...)(w, req)
	}
}

// What expectGrant expects of Access-Control-Allow-Origin and -Credentials.
const (
	toAll, toNone     = "[*] []", "[] []"
	toTrusted         = "[" + trustedSite + "] []"
	toTrustedWithAuth = "[" + trustedSite + "] [true]"
)

// expectGrant checks which site may read a response, and that Vary says so unless all may.
func expectGrant(t bubble, h http.Header, want string) {
	t.Helper()
	got := fmt.Sprint(h["Access-Control-Allow-Origin"], h["Access-Control-Allow-Credentials"])
	if got != want || (want != toAll && !cors.VariesByOrigin(h)) {
		t.Errorf("got %s with Vary %q, want %s", got, h["Vary"], want)
	}
}

// A site gets the origin's grant on every path through the cache, and no other site or directory does.
func TestCredentialedCORS(t *testing.T) {
	t.Parallel()
	f := func(cookie string, headers ...string) {
		t.Helper()
		inBubble(t, func(t bubble) {
			r := startCache(t, serveCORS(headers...))
			for range 2 {
				for _, site := range []string{trustedSite, otherSite, trustedSite + ".evil.example", "null"} {
					for _, path := range []string{"/v/seg1.ts", "/v/seg2.ts", "/private/seg1.ts"} {
						request := []string{"Origin", site}
						if cookie != "" {
							request = append(request, "Cookie", cookie)
						}
						want, isListed := toNone, strings.HasPrefix(path, "/v/")
						if isListed && site == trustedSite {
							want = toTrustedWithAuth
						} else if !isListed && headers == nil { // the origin knows no CORS there
							want = toAll
						}
						expectGrant(t, r.do("OPTIONS", path, "Origin", site, "Access-Control-Request-Method",
							"GET").Header, want)
						expectGrant(t, r.get(path, request...).Header, want)
					}
				}
			}
		})
	}
	f("", "Vary", "Origin")
	f("", "Vary", "Origin", "Cache-Control", "no-store")
	f("a=1")
}

// Grants cost one origin request per site and directory. Bodies stay shared, and hits stay on the fast path.
func TestCredentialedCORSSharesObjects(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveCORS("Vary", "Origin"))
		var viewers sync.WaitGroup
		for i := range 20 {
			site := []string{trustedSite, otherSite}[i%2]
			viewers.Go(func() { r.get(fmt.Sprintf("/v/seg%d.ts", i%5), "Origin", site) })
		}
		viewers.Wait()
		synctest.Wait()
		r.expectOriginRequests("", 5+2)
		hit := func(site string) *proxy.FastResponse {
			return r.Hit(&proxy.FastRequest{Path: "/v/seg1.ts", Origin: site, Viewer: &proxy.Viewer{}})
		}
		for site, want := range map[string]string{trustedSite: toTrustedWithAuth, otherSite: toNone, "": toTrusted} {
			h := hit(site)
			res, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(h.Header)), nil)
			if err != nil || !cors.VariesByOrigin(res.Header) {
				t.Fatalf("%s: %v\n%s", site, err, h.Header)
			}
			expectGrant(t, res.Header, want)
			h.Done(0)
		}
		if hit("https://new.example") != nil {
			t.Error("the fast path answered for a site that the origin has not been asked about")
		}
	})
}

// A grant outlasts an origin that hangs or fails, and ends when the origin withdraws it.
func TestCORSGrantExpires(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		var serve atomic.Value
		serve.Store(serveCORS("Vary", "Origin"))
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) { serve.Load().(http.HandlerFunc)(w, req) }).public()
		f := func(next http.HandlerFunc, want string) {
			t.Helper()
			serve.Store(next)
			began := time.Now()
			expectGrant(t, r.get("/v/seg1.ts", "Origin", trustedSite).Header, want)
			if waited := time.Since(began); waited > cors.MaxWait {
				t.Errorf("the response took %v", waited)
			}
			time.Sleep(cors.TTL)
		}
		f(serveCORS("Vary", "Origin"), toTrustedWithAuth)
		f(func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(10 * time.Second)
			w.WriteHeader(http.StatusServiceUnavailable)
		}, toTrustedWithAuth)
		f(serveText("hello"), toAll)
	})
}

func TestCORSProbesAreBounded(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header["Origin"] != nil {
				<-req.Context().Done()
			}
			serveText("hello", "Vary", "Origin")(w, req)
		}).public()
		r.expect(r.get("/v/seg1.ts", "Origin", strings.Repeat("x", cors.MaxBytes+1)), 200, "hello", "")
		r.expectOriginRequests("", 1)
		var viewers sync.WaitGroup
		for i := range cors.MaxProbes + 10 {
			viewers.Go(func() { r.expect(r.get("/v/seg1.ts", "Origin", fmt.Sprint(i)), 200, "hello", "hit") })
		}
		viewers.Wait()
		r.expectOriginRequests("", 1+cors.MaxProbes)
	})
}

// serveList names the sites of a list, as nginx does with a map: other requests get no CORS header.
func serveList(headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if req.Method == http.MethodOptions {
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		if strings.Contains(req.URL.Path, "missing") {
			http.NotFound(w, req)
			return
		}
		if req.Header.Get("Origin") == trustedSite {
			w.Header().Set("Access-Control-Allow-Origin", trustedSite)
		}
		serveText("hello", headers...)(w, req)
	}
}

func TestListOfSitesIsNotWidened(t *testing.T) {
	t.Parallel()
	f := func(origin http.HandlerFunc) {
		t.Helper()
		inBubble(t, func(t bubble) {
			r := startCache(t, origin)
			for _, path := range []string{"/v/seg1.ts", "/v/seg1.ts", "/v/missing2.ts", "/w/seg1.ts", "/film.mp4"} {
				for _, site := range []string{trustedSite, otherSite} {
					want := map[string]string{trustedSite: toTrusted, otherSite: toNone}[site]
					expectGrant(t, r.get(path, "Origin", site).Header, want)
					preflight := r.do("OPTIONS", path, "Origin", site, "Access-Control-Request-Method", "GET")
					expectGrant(t, preflight.Header, want)
					if h := r.Hit(&proxy.FastRequest{Path: path, Origin: site, Viewer: &proxy.Viewer{}}); h != nil {
						expectGrant(t, proxy.EncodedHeader(h.Header).Decode(), want)
						h.Done(0)
					}
				}
				expectGrant(t, r.get(path).Header, toTrusted) // a CDN may give it to any page
			}
		})
	}
	f(serveList())
	f(serveList("Vary", "Origin"))
	f(serveList("Cache-Control", "no-store"))
	f(serveList("Access-Control-Allow-Origin", trustedSite))
}

// An object that was stored without a sign of the list, as by an older release, is not widened either.
func TestFixedSiteOfStoredObject(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header["Origin"] != nil {
				w.Header().Set("Access-Control-Allow-Origin", trustedSite)
			}
			serveText("hello")(w, req)
		})
		r.get("/v/seg1.ts")
		if r.Hit(&proxy.FastRequest{Path: "/v/seg1.ts", Origin: otherSite, Viewer: &proxy.Viewer{}}) != nil {
			t.Error("the fast path answered before the origin was asked")
		}
		expectGrant(t, r.get("/v/seg1.ts", "Origin", otherSite).Header, toNone)
	})
}

// An origin without CORS headers gets at most one request per site and minute, and its pages do not wait for another.
func TestOriginWithoutCORS(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		var isHung atomic.Bool
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if isHung.Load() {
				<-req.Context().Done()
			}
			serveText("hello", "Cache-Control", "max-age=3600")(w, req)
		})
		const films = 5
		watch := func() {
			for n := range films {
				expectGrant(t, r.get(fmt.Sprintf("/%d/film.mp4", n), "Origin", otherSite).Header, toAll)
			}
		}
		watch()
		r.expectOriginRequests("", films) // the first is the viewer's own, and so has its site
		isHung.Store(true)
		<-time.After(2 * cors.TTL)
		began := time.Now()
		watch()
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the page has waited for %v", waited)
		}
	})
}
