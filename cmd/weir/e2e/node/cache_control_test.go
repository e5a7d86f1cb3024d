//go:build e2e

package node

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"golang.org/x/crypto/bcrypt"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A cdnClient sends requests on persistent connections, so that a repeated one can take the fast path.
type cdnClient struct {
	t    *testing.T
	base string
	http *http.Client
}

func newCDNClient(t *testing.T, addr string) cdnClient {
	c := cdnClient{t, "http://" + addr, &http.Client{Transport: &http.Transport{}}}
	t.Cleanup(c.http.CloseIdleConnections)
	return c
}

// do returns the response to a request, with its body unless that is continuous.
func (c cdnClient) do(method, target string, header ...string) (*http.Response, string) {
	c.t.Helper()
	req, err := http.NewRequestWithContext(c.t.Context(), method, c.base+target, nil)
	proxytest.Must(c.t, err)
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	res, err := c.http.Do(req)
	proxytest.Must(c.t, err)
	defer res.Body.Close()
	if res.ContentLength < 0 && !res.Uncompressed {
		return res, ""
	}
	return res, proxytest.ReadAll(c.t, res.Body)
}

// follow returns the last URI in the playlist at target.
func (c cdnClient) follow(target string, header ...string) string {
	c.t.Helper()
	_, playlist := c.do("GET", target, header...)
	uris := regexp.MustCompile(`(?m)^[^#\s]+$`).FindAllString(playlist, -1)
	if uris == nil {
		c.t.Fatalf("%s has no URI: %q", target, playlist)
	}
	return target[:strings.LastIndexByte(target, '/')+1] + uris[len(uris)-1]
}

func annsEntry(t *testing.T) string {
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	proxytest.Must(t, err)
	return "ann:" + string(hash) + "\n"
}

// publicOrigin invites every kind of shared cache to keep its files.
func publicOrigin(t *testing.T) *harness.RequestLoggingOrigin {
	return harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/seg1.ts") {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Cache-Control", "public, max-age=60, s-maxage=600")
		w.Header().Set("CDN-Cache-Control", "max-age=600")
		io.WriteString(w, "media") //nolint:errcheck // the edge would report it
	})
}

// passwordHook returns the URL of an auth hook that allows only the password "hooked".
func passwordHook(t *testing.T) string {
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q struct{ Password string }
		if json.NewDecoder(r.Body).Decode(&q) != nil || q.Password != "hooked" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	t.Cleanup(hook.Close)
	return hook.URL
}

// TestCacheControl requests every kind of URL with each kind of credential.
func TestCacheControl(t *testing.T) {
	t.Parallel()
	films := t.TempDir()
	clip, err := os.ReadFile(harness.ClipPath())
	proxytest.Must(t, err)
	proxytest.Must(t, os.WriteFile(filepath.Join(films, "one.ts"), clip, 0o600))
	flags := []string{
		"-admission.users", "DIR/users", "-admission.keys", "DIR/keys", "-admission.jwt", "DIR/jwt.pem",
		"-admission.hook", passwordHook(t), "-admission.anonymous", "/open/", "-vod", "/vod/*=file://" + films + "/*.ts",
		"-origin", publicOrigin(t).URL + "#path=/files/,path=/open/,path=/a/,path=/playlist.m3u",
		"-source", "/a/cam=" + edgetest.Origin(t, origintest.Options{}).URL() + harness.LivePath,
	}
	password := []string{"Authorization", proxytest.BasicAuth("ann", "secret")}
	const file, private, public = "/files/seg1.ts", "max-age=60, private", "public, max-age=60, s-maxage=600"

	g := startSecuredEdge(t, annsEntry(t), flags...)
	c := newCDNClient(t, g.http)
	live, vod := c.follow("/a/cam/index.m3u8", password...), c.follow("/vod/one/index.m3u8", password...)
	// shared matches the Cache-Control for a token in the URL, and protected that for any other credential.
	urls := []struct{ target, shared, protected string }{
		{"/playlist.m3u", "no-store", "no-store"},
		{"/a/cam/", "no-store", "no-store"},
		{"/vod/one/", `max-age=\d+, private`, `max-age=\d+, private`},
		{"/a/cam/index.m3u8", `max-age=\d+, private`, `max-age=\d+, private`}, // it sets the token's cookie
		{live, `max-age=\d+, private`, `max-age=\d+, private`},
		{"/a/cam/manifest.mpd", `max-age=\d+, private`, `max-age=\d+, private`},
		{"segment", `max-age=\d+`, `max-age=\d+, private`},
		{"/a/cam/snapshot.mp4", `max-age=\d+(, s-maxage=1)?`, `max-age=\d+, private`},
		{"/a/cam/live.mp4", "no-store", "no-store"},
		{"/a/cam.ts", "no-store", "no-store"},
		{vod, `max-age=\d+, private`, `max-age=\d+, private`},
		{c.follow(vod, password...), `public, max-age=\d+`, `max-age=\d+, private`},
		{file, public, private},
		{"/files/missing.ts", "max-age=1", "max-age=1, private"},
		{"/open/seg1.ts", public, public},
	}
	token := g.sign(t, admission.Claim{Path: "/"})
	bound := g.sign(t, admission.Claim{Path: "/", Addr: netip.MustParsePrefix("127.0.0.0/8")})
	signed := g.jwt(t, jwt.SigningMethodRS256, g.rsa, jwt.MapClaims{"exp": time.Now().Add(time.Hour).Unix()})
	credentials := []struct {
		name, query string
		header      []string
		isShared    bool
	}{
		{name: "password", header: password},
		{name: "bearer token", header: []string{"Authorization", "Bearer " + token}},
		{name: "bearer JWT", header: []string{"Authorization", "Bearer " + signed}},
		{name: "cookie", header: []string{"Cookie", "weir-token=" + token}},
		{name: "hook", header: []string{"Authorization", proxytest.BasicAuth("bob", "hooked")}},
		{name: "token for an address", query: "?token=" + bound},
		{name: "token", query: "?token=" + token, isShared: true},
		{name: "JWT", query: "?jwt=" + signed, isShared: true},
	}
	// The first line can take the fast path. Max-Forwards is served inline, and the last by net/http.
	requests := [][]string{
		{"GET"}, {"GET"}, {"HEAD"}, {"GET", "If-None-Match", `"x"`},
		{"GET", "Max-Forwards", "9"}, {"HEAD", "TE", "gzip"},
	}
	check := func(c cdnClient, name, target, want string, header ...string) {
		t.Helper()
		if strings.HasSuffix(strings.Split(target, "?")[0], "/") {
			header = append(header, "Accept", "text/html")
		}
		for _, request := range requests {
			res, _ := c.do(request[0], target, slices.Concat(header, request[1:])...)
			got, path := strings.Join(res.Header["Cache-Control"], ", "), res.Request.URL.Path
			isLeaked := strings.Contains(got, "private") && res.Header["Cdn-Cache-Control"] != nil
			isRefused := res.StatusCode >= 400 && res.StatusCode != 404 && name != "no credentials"
			if isLeaked || isRefused || !regexp.MustCompile("^("+want+")$").MatchString(got) {
				t.Errorf("%s: %q %s: %s with %v, want %s", name, request, path, res.Status, res.Header, want)
				return
			}
		}
	}
	for _, u := range urls {
		for _, cred := range credentials {
			target, want := u.target, u.protected
			if target == "segment" {
				target = c.follow(live, password...)
			}
			if cred.isShared {
				want = u.shared
			}
			check(c, cred.name, target+cred.query, want, cred.header...)
		}
		if !strings.HasPrefix(u.target, "/open/") {
			check(c, "no credentials", "/"+strings.TrimPrefix(u.target, "/"), "no-store")
		}
	}
	check(c, "no credentials", "/open/seg1.ts", public)
	check(c, "no credentials", "/open/missing.ts", "max-age=1")
	check(c, "lower tier", file, private, append(password, "Via", "1.1 cdn, 1.1 weir-a")...)
	check(c, "CDN below a lower tier", file, private, append(password, "Via", "1.1 weir-a, 1.1 cdn")...)
	check(c, "CDN without Via", file, private, append(password, "Via", "1.1 weir-a", "CDN-Loop", "cdn")...)
	res, _ := c.do("GET", file, append(password, "Via", "1.1 weir-a")...)
	if res.Header.Get("Vary") != "Authorization" || res.Header.Get("Weir-Cache-Control") != public {
		t.Errorf("a response for a lower tier has %v", res.Header)
	}

	relay := startSecuredEdge(t, annsEntry(t), "-mode", "passthrough", "-admission.users", "DIR/users", "-origin",
		publicOrigin(t).URL+"#path=/files/,path=/open/", "-admission.anonymous", "/open/", "-admission.anonymous-from",
		"127.0.0.0/8")
	c = newCDNClient(t, relay.http)
	check(c, "password", file, private, password...)
	check(c, "address", "/open/seg1.ts", private)
}

// A lower tier that logs in fetches a protected file once, for all its viewers. Lower tiers are upgraded first.
func TestLowerTierCachesProtectedFile(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, program string) {
		start := func(program, origin string, flags ...string) (addr string) {
			addr = proxytest.ClosedAddr(t)
			proxytest.Start(t, harness.WeirCache(program, origin, flags...)(addr))
			proxytest.WaitFor(t, "a tier", func() bool { return harness.Connect(addr) == nil })
			return addr
		}
		users := proxytest.File(t, "users", []byte(annsEntry(t)))
		upper := start(cmp.Or(program, harness.Binary(t)), publicOrigin(t).URL, "-admission.users", users)
		c := newCDNClient(t, start(harness.Binary(t), "http://ann:secret@"+upper))
		c.do("GET", "/files/seg1.ts")
		res, body := c.do("GET", "/files/seg1.ts")
		status := res.Header["Cache-Status"]
		if body != "media" || !strings.Contains(lastMember(status), "hit") {
			t.Errorf("the second viewer got %q with Cache-Status %q", body, status)
		}
		if program == "" && res.Header["Vary"] != nil {
			t.Errorf("the response varies by %q", res.Header["Vary"])
		}
	}
	t.Run("current", func(t *testing.T) { check(t, "") })
	t.Run("older", func(t *testing.T) { harness.WithLastRelease(t, check) })
}

func lastMember(lines []string) string {
	list := strings.Join(lines, ",")
	return list[strings.LastIndexByte(list, ',')+1:]
}
