//go:build e2e

package node

import (
	"crypto/md5"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const (
	acceptsHTML = "text/html,application/xhtml+xml,*/*;q=0.8"
	sitePage    = "<!DOCTYPE html>the site"
	siteKeys    = "k1 0123456789abcdef0123456789abcdef"
)

// A onePageSite is an edge with a folder that has index.html, the file about, and the file keys.
type onePageSite struct {
	t   *testing.T
	url string
}

// startOnePageSite replaces DIR in its flags with the folder.
func startOnePageSite(t *testing.T, flags ...string) onePageSite {
	dir := t.TempDir()
	for name, text := range map[string]string{"index.html": sitePage, "about": "about us", "keys": siteKeys,
		"keys.txt": siteKeys} {
		proxytest.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	all := []string{"-http", "127.0.0.1:0", "-splitter.udp", "", "-admission.shed-cpu", "0"}
	for _, flag := range flags {
		all = append(all, strings.ReplaceAll(flag, "DIR", dir))
	}
	return onePageSite{t, "http://" + harness.StartNode(t, all...).Front.HTTPAddr().String()}
}

// want checks the status of a GET, and whether its body is the page. more has names and values of headers.
func (s onePageSite) want(target, accept string, status int, isPage bool, more ...string) http.Header {
	s.t.Helper()
	req, err := http.NewRequest(http.MethodGet, s.url+target, nil)
	proxytest.Must(s.t, err)
	req.Header.Set("Accept", accept)
	for i := 0; i < len(more); i += 2 {
		req.Header.Set(more[i], more[i+1])
	}
	res, err := http.DefaultTransport.RoundTrip(req)
	proxytest.Must(s.t, err)
	defer res.Body.Close()
	body := proxytest.ReadAll(s.t, res.Body)
	if res.StatusCode != status || (body == sitePage) != isPage || strings.Contains(body, siteKeys) {
		s.t.Errorf("%s for %s: %s, %.60q; want %d, page: %t", target, accept, res.Status, body, status, isPage)
	}
	return res.Header
}

func TestFallbackPageIsOnlyForWhatNothingHas(t *testing.T) {
	t.Parallel()
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=600")
		switch r.URL.Path {
		case "/api/user":
			fmt.Fprint(w, "a user")
		case "/api/secret":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			w.Header().Set("X-Missing", "1")
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(origin.Close)
	for name, flags := range map[string][]string{
		"alone": nil, "with an origin": {"-origin", origin.URL},
		"without the cache": {"-origin", origin.URL, "-mode", "splitter,passthrough"},
	} {
		t.Run(name, func(t *testing.T) {
			s := startOnePageSite(t, append(flags, "-origin", "file://DIR#fallback=/index.html", "-publish", "/live/",
				"-vod", "/vod=file://DIR")...)
			for _, path := range []string{"/shows/42", "/shows/42/", "/v1.2/shows?a=b.c"} {
				for range 2 { // each response follows the other in the cache
					missing, page := s.want(path, "*/*", 404, false), s.want(path, acceptsHTML, 200, true)
					for _, h := range []http.Header{missing, page} {
						if !strings.Contains(strings.Join(h["Vary"], ",")+",", "Accept,") {
							t.Errorf("%s does not vary by Accept: %v", path, h)
						}
					}
					if page.Get("X-Missing") != "" || page.Get("Cache-Control") != "no-cache" {
						t.Errorf("%s has headers of the 404: %v", path, page)
					}
					s.want(path, acceptsHTML, 304, false, "If-None-Match", page.Get("Etag"))
				}
			}
			s.want("/shows", "application/json, TEXT/HTML;q=0.1", 200, true)
			s.want("/shows", "text/html;q=0, */*", 404, false)
			for _, path := range []string{"/app.js", "/tv/index.m3u8", "/tv/1.ts", "/vod/nope.mp4/", "/.env", "/.git/a"} {
				s.want(path, acceptsHTML, 404, false)
			}
			for _, path := range []string{"/about", "/live/show/", "/vod/"} {
				s.want(path, acceptsHTML, 200, false)
			}
			s.want("/live/show", acceptsHTML, 302, false)
			if flags != nil {
				s.want("/api/user", acceptsHTML, 200, false)
				s.want("/api/secret", acceptsHTML, 401, false)
			}
		})
	}
}

func TestFallbackPageBehindAnotherCache(t *testing.T) {
	t.Parallel()
	s := startOnePageSite(t, "-origin", "file://DIR#fallback=/index.html")
	s.url = harness.StartCacheEdge(t, s.url)
	for range 2 {
		s.want("/shows", "*/*", 404, false)
		s.want("/shows", acceptsHTML, 200, true)
	}
}

func TestFallbackPageDoesNotHideAnOutage(t *testing.T) {
	t.Parallel()
	s := startOnePageSite(t, "-origin", "file://DIR#fallback=/index.html", "-origin", "http://"+proxytest.ClosedAddr(t))
	s.want("/shows", acceptsHTML, 503, false)
}

func TestFallbackPageObeysRules(t *testing.T) {
	t.Parallel()
	s := startOnePageSite(t, "-origin", "file://DIR#path=/app,path=/closed,strip,fallback=/index.html",
		"-rule", "/app/admin/#status=403", "-rule", "/closed/index.html#status=403")
	s.want("/app/shows", acceptsHTML, 200, true)
	s.want("/other", acceptsHTML, 404, false)
	s.want("/app/admin/users", acceptsHTML, 403, false)
	s.want("/closed/shows", acceptsHTML, 403, false)
}

func TestFallbackPageNeedsAccessToBothPaths(t *testing.T) {
	t.Parallel()
	sign := func(path string) string {
		token, err := admission.Sign([]byte(siteKeys), "", admission.Claim{Path: path, Until: time.Now().Add(time.Hour)})
		proxytest.Must(t, err)
		return "token=" + token
	}
	s := startOnePageSite(t, "-origin", "file://DIR#fallback=/index.html", "-admission.keys", "DIR/keys",
		"-admission.token-transport", "path")
	s.want("/shows/42", acceptsHTML, 401, false)
	s.want("/shows/42?"+sign("/shows"), acceptsHTML, 403, false)
	s.want("/shows/42?"+sign("/index.html"), acceptsHTML, 403, false)
	s.want("/shows/42?"+sign("/"), acceptsHTML, 200, true)
	s.want("/"+sign("/")+"/shows/42/", acceptsHTML, 200, true)
	s.want("/keys?"+sign("/"), acceptsHTML, 200, true)

	s = startOnePageSite(t, "-origin", "file://DIR#fallback=/keys.txt", "-admission.keys", "DIR/keys.txt")
	s.want("/shows?"+sign("/"), acceptsHTML, 404, false)
}

// A browser's Digest response names the path that it has requested.
// The service accepts each cookie once, and sets the next.
func TestFallbackPageFollowsARotatingCookie(t *testing.T) {
	t.Parallel()
	var valid atomic.Int32
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Cookie") != fmt.Sprint("s=", valid.Load()) {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("Set-Cookie", fmt.Sprint("s=", valid.Add(1)))
	}))
	t.Cleanup(service.Close)
	s := startOnePageSite(t, "-origin", "file://DIR#fallback=/index.html", "-admission.hook", service.URL,
		"-admission.hook-format", "forward")
	if got := s.want("/shows", acceptsHTML, 200, true, "Cookie", "s=0")["Set-Cookie"]; fmt.Sprint(got) != "[s=1 s=2]" {
		t.Errorf("the cookies are %q", got)
	}
}

func TestFallbackPageTakesADigestLogin(t *testing.T) {
	t.Parallel()
	sum := func(parts ...string) string { return fmt.Sprintf("%x", md5.Sum([]byte(strings.Join(parts, ":")))) }
	secret := sum("ann", "Weir", "password")
	s := startOnePageSite(t, "-origin", "file://DIR#fallback=/index.html",
		"-admission.users", proxytest.File(t, "users", []byte("ann:Weir:"+secret+"\n")))
	challenge := s.want("/shows", acceptsHTML, 401, false).Get("WWW-Authenticate")
	nonce := regexp.MustCompile(`nonce="(.*?)"`).FindStringSubmatch(challenge)[1]
	login := fmt.Sprintf(`Digest username="ann", realm="Weir", nonce=%q, uri="/shows", qop=auth, nc=00000001, `+
		`cnonce="c", response=%q`, nonce, sum(secret, nonce, "00000001", "c", "auth", sum("GET", "/shows")))
	h := s.want("/shows", acceptsHTML, 200, true, "Authorization", login)
	if !strings.Contains(h.Get("Cache-Control"), "private") {
		t.Errorf("a shared cache may store the page: %v", h)
	}
	s.want("/index.html", acceptsHTML, 401, false, "Authorization", login)
}
