package origin

import (
	"fmt"
	"io"
	"net/http"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestRedirectsBetweenOrigins(t *testing.T) {
	b := balancerAt(t, func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		switch {
		case r.Host == "a":
			w.Header().Set("Location", r.Header.Get("To"))
		case r.URL.RawQuery == "loop":
			w.Header().Set("Location", "http://a/1.ts")
		default:
			io.WriteString(w, user+"@"+r.Host+r.RequestURI)
			return
		}
		w.WriteHeader(http.StatusFound)
	}, "-origin", "http://ann:x@a", "-origin", "http://b/base#backup", "-origin", "http://cid:x@c#path=/c,strip")
	f := func(request, to, want string) {
		t.Helper()
		if res, body := exchangeWith(t, b, request, "To", to); res.Header.Get("Location")+body != want {
			t.Errorf("%s to %s: %q, header %v, want %s", request, to, body, res.Header, want)
		}
	}
	f("GET /i.m3u8", "http://b/base/i.m3u8?s=1", "@b/base/i.m3u8?s=1")
	f("GET /1.ts", "http://b/base/x/2.ts", "/x/2.ts") // access control may treat that path differently
	f("GET /1.ts", "http://b/base//x/2.ts", "/x/2.ts")
	f("GET /i.m3u8", "http://b/base/x/i.m3u8?s=1", "/x/i.m3u8?s=1")
	f("GET /1.ts", "http://c/1.ts", "/c/1.ts")
	f("PUT /1.ts", "http://b/base/2.ts", "/2.ts")
	f("GET /1.ts", "http://a/2.ts", "/2.ts")
	for _, same := range []string{"http://d/1.ts", "http://b/1.ts", "http://b/base/%2e%2e/1.ts"} {
		f("GET /1.ts", same, same)
	}
	req := newRequest(t, "GET", "http://a/1.ts", nil)
	req.Header.Set("To", "http://b/base/1.ts?loop")
	if _, err := b.RoundTrip(req); err != errRedirectLoop {
		t.Errorf("a loop: %v", err)
	}
}

// redirectingOrigins has an application a, which redirects to the same path at b, and from there to c.
func redirectingOrigins(t *testing.T) *Balancer {
	return balancerAt(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.Host {
		case "a":
			w.Header().Set("Cache-Control", "private")
			http.Redirect(w, r, "http://b"+r.URL.RawQuery, http.StatusFound)
		case "b":
			w.Header().Set("Cache-Control", "public, max-age=60")
			http.Redirect(w, r, "http://c"+r.URL.Path, http.StatusMovedPermanently)
		default:
			w.Header().Set("Cache-Control", "public, max-age=86400")
			fmt.Fprint(w, r.Header)
		}
	}, "-origin", "http://a", "-origin", "http://b#backup", "-origin", "http://c#backup")
}

func TestFollowedRedirectKeepsRulesAndDropsCredentials(t *testing.T) {
	res, got := exchangeWith(t, redirectingOrigins(t), "GET /1.ts?/1.ts", "Authorization", "Bearer x", "Cookie", "a=x",
		"X-Pass", "x", "Referer", "http://site/?token=x", "Range", "bytes=0-", "User-Agent", "player")
	if want := "map[Range:[bytes=0-] Referer:[http://site/] User-Agent:[player]]"; got != want {
		t.Errorf("the last host got %s, want %s", got, want)
	}
	if got, want := res.Header.Get("Cache-Control"), "max-age=60, private"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEdgeFollowsItsOwnRequestToAnotherPath(t *testing.T) {
	req := newRequest(t, "GET", "/film.mp4?/store/1.mp4", nil)
	res, err := redirectingOrigins(t).Fetch(req, proxy.FetchOptions{IsForEdge: true})
	proxytest.Must(t, err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		t.Errorf("got %d to %s", res.StatusCode, res.Header["Location"])
	}
}
