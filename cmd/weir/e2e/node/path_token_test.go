//go:build e2e

package node

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

const linkKeys = "k1 0123456789abcdef0123456789abcdef"

func signLink(t *testing.T, path string) string {
	token, err := admission.Sign([]byte(linkKeys), "", admission.Claim{Path: path, Until: time.Now().Add(time.Hour)})
	proxytest.Must(t, err)
	return token
}

// A linkSite is an edge with signed links in front of an origin that records its requests.
type linkSite struct {
	t                  *testing.T
	http, https, admin string
	token              string // for /vod
	accessLog          string
	logs               *observer.ObservedLogs

	mu       sync.Mutex
	requests []string
}

const endedPlaylist = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n%s#EXT-X-ENDLIST\n"

func playlistOf(uris ...string) string {
	return fmt.Sprintf(endedPlaylist, "#EXTINF:2,\n"+strings.Join(uris, "\n#EXTINF:2,\n")+"\n")
}

var longPlaylist = playlistOf(strings.Fields(strings.Repeat("segment.ts ", 3000))...)

func (s *linkSite) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.requests = append(s.requests, fmt.Sprint(r.RequestURI, " ", r.Header))
	s.mu.Unlock()
	w.Header().Set("Cache-Control", "max-age=600")
	w.Header().Set("Etag", `"1"`)
	switch r.URL.Path {
	case "/vod/long.m3u8", "/vod/static/ts.m3u8":
		io.WriteString(w, longPlaylist)
	case "/vod/mixed.m3u8":
		io.WriteString(w, playlistOf("1.ts", "/vod/2.ts", "../../vod/3.ts", "http://cdn.example/4.ts",
			s.http+"/vod/5.ts"))
	case "/vod/long-rooted.m3u8":
		io.WriteString(w, strings.Replace(longPlaylist, "segment.ts", "/vod/1.ts", 1))
	case "/vod/page.html":
		w.Header().Set("Referrer-Policy", "unsafe-url")
		w.Header().Set("Set-Cookie", "session=1; Path=/vod")
		io.WriteString(w, "<!DOCTYPE html>")
	case "/vod/redirect":
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Location", r.URL.Query().Get("to"))
		w.WriteHeader(http.StatusFound)
	case "/vod/cam/", "/vod/cam/ts.m3u8", "/vod/cam/rewind.ts.m3u8", "/vod/cam/plain.m3u8":
		http.NotFound(w, r)
	default:
		io.WriteString(w, "file "+r.URL.Path)
	}
}

func startLinkSite(t *testing.T, flags ...string) *linkSite {
	dir := t.TempDir()
	s := &linkSite{t: t, token: signLink(t, "/vod"), accessLog: filepath.Join(dir, "access.log")}
	s.http = "http://" + proxytest.ClosedAddr(t)
	host, _, _ := net.SplitHostPort(s.http[len("http://"):])
	origin := httptest.NewServer(s)
	t.Cleanup(origin.Close)
	proxytest.Must(t, harness.WriteKeyPair(dir, "edge", "127.0.0.1"))
	core, logs := observer.New(zap.DebugLevel)
	n := harness.RunNode(t, zap.New(core), append([]string{
		"-http", s.http[len("http://"):], "-https", host + ":0", "-rtsp", "127.0.0.1:0", "-admin", "127.0.0.1:0",
		"-tls.cert", filepath.Join(dir, "cert.pem"), "-tls.key", filepath.Join(dir, "key.pem"), "-splitter.udp=",
		"-passthrough.udp=", "-origin", origin.URL, "-log.access", s.accessLog, "-trusted-proxies", "127.0.0.0/8",
		"-admission.keys", proxytest.File(t, "keys", []byte(linkKeys)), "-admission.token-transport", "path",
		"-admission.anonymous", "/open", "-admission.ban", "0",
	}, flags...)...)
	s.https, s.admin, s.logs = "https://"+n.Front.HTTPSAddr().String(), "http://"+n.Admin.Addr().String(), logs
	return s
}

// A linkClient makes requests in one of the ways that the front parses them. It follows no redirect.
type linkClient struct {
	*linkSite
	base      string
	transport *http.Transport
}

func (s *linkSite) forEachWay(test func(t *testing.T, c linkClient)) {
	for name, c := range map[string]linkClient{
		"fast path": {s, s.http, &http.Transport{}},
		"net/http":  {s, s.http, &http.Transport{DisableKeepAlives: true}},
		"HTTP/2":    {s, s.https, &http.Transport{ForceAttemptHTTP2: true, TLSClientConfig: harness.InsecureTLS()}},
	} {
		s.t.Run(name, func(t *testing.T) {
			defer c.transport.CloseIdleConnections()
			c.get("/open/first") // net/http serves a connection's first request
			test(t, c)
		})
	}
}

// get requests a target, in which TOKEN stands for the site's. It puts that word back into the body.
func (c linkClient) get(target string, header ...string) (res *http.Response, body string) {
	req, err := http.NewRequest(http.MethodGet, c.base+strings.ReplaceAll(target, "TOKEN", c.token), nil)
	proxytest.Must(c.t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], strings.ReplaceAll(header[i+1], "TOKEN", c.token))
	}
	res, err = c.transport.RoundTrip(req)
	proxytest.Must(c.t, err)
	defer res.Body.Close()
	return res, strings.ReplaceAll(proxytest.ReadAll(c.t, res.Body), c.token, "TOKEN")
}

func forEachMode(t *testing.T, test func(t *testing.T, c linkClient), flags ...string) {
	t.Parallel()
	for _, mode := range []string{"splitter,cache,passthrough", "passthrough"} {
		for _, server := range http2Servers {
			t.Run(mode+" "+server, func(t *testing.T) {
				startLinkSite(t, append(flags, "-mode", mode, "-https.http2-server", server)...).forEachWay(test)
			})
		}
	}
}

func TestPathTokenLeavesPlaylistsAsTheyAre(t *testing.T) {
	forEachMode(t, func(t *testing.T, c linkClient) {
		for range 3 {
			res, body := c.get("/token=TOKEN/vod/long.m3u8")
			isPrivate := strings.Contains(res.Header.Get("Cache-Control"), "private")
			if body != longPlaylist || isPrivate || res.Header.Get("Etag") == "" || res.Header["Set-Cookie"] != nil {
				t.Errorf("%d bytes with %v", len(body), res.Header)
			}
		}
		if _, body := c.get("/vod/long.m3u8?token=TOKEN"); strings.Count(body, "segment.ts?token=TOKEN\n") != 3000 {
			t.Errorf("with a token in the query: %.200s", body)
		}
	})
}

func TestURIsThatLoseThePathTokenGetIt(t *testing.T) {
	forEachMode(t, func(t *testing.T, c linkClient) {
		own := c.http + "/vod/5.ts"
		if c.base == c.http {
			own += "?token=TOKEN"
		}
		for path, want := range map[string]string{
			"mixed": playlistOf("1.ts", "/vod/2.ts?token=TOKEN", "../../vod/3.ts?token=TOKEN", "http://cdn.example/4.ts",
				own),
			"long-rooted": strings.Replace(longPlaylist, "segment.ts", "/vod/1.ts?token=TOKEN", 1),
		} {
			for range 3 {
				res, body := c.get("/token=TOKEN/vod/" + path + ".m3u8")
				if body != want || !strings.Contains(res.Header.Get("Cache-Control"), "private") {
					t.Errorf("%s: %v\n%.300s", path, res.Header, body)
				}
			}
		}
	})
}

func TestPathTokenDecidesAlone(t *testing.T) {
	other := signLink(t, "/other")
	forEachMode(t, func(t *testing.T, c linkClient) {
		f := func(want int, target string, header ...string) {
			t.Helper()
			if res, _ := c.get(target, header...); res.StatusCode != want || res.Header["Set-Cookie"] != nil {
				t.Errorf("%s %v: %s with %v, want %d", target, header, res.Status, res.Header, want)
			}
		}
		f(200, "/token=TOKEN/vod/1.ts")
		f(200, "/token=TOKEN/open/1.ts")
		f(403, "/token=TOKEN/other/1.ts")
		f(200, "/token=TOKEN/vod/1.ts?token="+other, "Cookie", "weir-token="+other, "Authorization", "Bearer x")
		f(403, "/token="+other+"/vod/1.ts?token=TOKEN", "Cookie", "weir-token=TOKEN")
		f(403, "/token=TOKEN/vod/denied/1.ts")
		for _, path := range []string{"/open/1.ts", "/readyz", "/vod/1.ts?token=TOKEN"} {
			f(401, "/token=x"+path)
		}
		for _, target := range []string{
			"/token=TOKEN/../open/1.ts", "/token=TOKEN/token=x/vod/1.ts", "//token=TOKEN/vod/1.ts", "/token=/open/1.ts",
			"/%74oken=TOKEN/vod/1.ts", "/./token=TOKEN/vod/1.ts", "/token=TOKEN",
		} {
			f(400, target)
		}
	}, "-rule", "/vod/denied/#status=403")
}

func TestLocalRedirectsKeepThePathToken(t *testing.T) {
	forEachMode(t, func(t *testing.T, c linkClient) {
		f := func(path, want string, header ...string) {
			t.Helper()
			res, _ := c.get("/token=TOKEN"+path, header...)
			if got := strings.ReplaceAll(res.Header.Get("Location"), c.token, "TOKEN"); got != want {
				t.Errorf("%s: %s to %q, want %q", path, res.Status, got, want)
			}
		}
		f("/vod/redirect?to=/vod/a%2520b.m3u8", "/token=TOKEN/vod/a%20b.m3u8")
		f("/vod/redirect?to=/vod/1.ts", "/tv/token=TOKEN/vod/1.ts", "X-Forwarded-Prefix", "/tv")
		f("/vod/redirect?to=http://cdn.example/1.ts", "http://cdn.example/1.ts")
		f("/vod/redirect?to=//cdn.example/1.ts", "//cdn.example/1.ts")
		f("/vod/redirect?to=/vod/1.ts%3Ftoken=own", "/vod/1.ts?token=own")
		f("/old", "/token=TOKEN/vod/new")
		res, _ := c.get("/token=TOKEN/vod/redirect?to=../../vod/1.ts")
		if to, _ := res.Location(); to == nil || to.Path != "/token="+c.token+"/vod/1.ts" {
			t.Errorf("a relative Location leads to %s", to)
		}
		if c.base == c.http {
			f("/vod/secure/1.ts", c.https+"/token=TOKEN/vod/secure/1.ts")
		}
	}, "-rule", "/old#redirect=/vod/new", "-rule", "/vod/secure/#https-only")
}

func TestPageBelowPathTokenKeepsItSecret(t *testing.T) {
	forEachMode(t, func(t *testing.T, c linkClient) {
		res, _ := c.get("/token=TOKEN/vod/page.html", "X-Forwarded-Prefix", "/tv")
		if got := res.Header.Get("Referrer-Policy") + " " + res.Header.Get("Set-Cookie"); got !=
			"strict-origin session=1; Path=/tv/vod" {
			t.Errorf("the page has %s", got)
		}
	})
}

// Drawn spellings of a target, sent as they are, open only what the token opens, and leave no trace of it.
func TestPathTokenNeverLeaks(t *testing.T) {
	t.Parallel()
	s := startLinkSite(t)
	random := rand.New(rand.NewPCG(1, 2))
	draw := func(all ...string) string { return all[random.IntN(len(all))] }
	opened := 0
	for n := range 1500 {
		target := draw("", "", "", "", "/", "/.", "/%2f", "http://edge") +
			draw("/token=", "/token=", "/%74oken=", "/token%3D") + s.token +
			draw("", "", "", "", "/token="+s.token, "%2f", "/.", "/..", ";x", "/%2e%2e", "?") +
			draw("/vod", "/vod", "//vod", "/other", "/vod/../other", "/vod%2f..%2fother", "/vod/..;/other",
				`/vod\..\other`, "/vodx", "/open") +
			draw("/1.ts", "/long.m3u8", "/page.html", "/", "/%ff", "/%00") + draw("", "", "?a=1", "?token="+s.token)
		header := draw("", "Accept: text/html\r\n", "Range: bytes=0-\r\n", "Pragma: no-cache\r\n") +
			draw("", "Referer: http://edge/token="+s.token+"/vod/\r\n", "Referer: http://edge/tv/token="+s.token+"\r\n")
		res, body := rawRequest(t, s.http, draw("GET", "GET", "HEAD", "POST", "PUT")+" "+target, header, n%2 == 0)
		if res.StatusCode == http.StatusOK {
			opened++
		}
		// The link of an error page repeats the query, as it does without tokens in paths.
		if strings.Contains(fmt.Sprint(res.Header, body), s.token) && !strings.Contains(target, "?") {
			t.Errorf("%s: the response has the token: %v %.2000s", target, res.Header, body)
		}
	}
	if opened < 50 {
		t.Errorf("only %d requests have succeeded", opened)
	}
	s.mu.Lock()
	traces := s.requests
	s.mu.Unlock()
	for _, request := range traces {
		if path := strings.ToLower(request); strings.Contains(path, "other") || strings.Contains(path, "vodx") {
			t.Errorf("the origin got %s", request)
		}
	}
	proxytest.WaitFor(t, "the access log", func() bool {
		text, _ := os.ReadFile(s.accessLog)
		traces = append(traces, string(text))
		return strings.Count(string(text), "\n") >= 2000
	})
	for _, e := range s.logs.All() {
		traces = append(traces, fmt.Sprint(e.Message, e.ContextMap()))
	}
	for _, page := range []string{"/metrics", "/status.json", "/api/v1/viewers", "/api/v1/streams"} {
		traces = append(traces, proxytest.ReadAll(t, openURL(t, s.admin+page).Body))
	}
	for _, text := range traces {
		if i := strings.Index(text, s.token[len(s.token)-20:]); i >= 0 {
			t.Fatalf("the token is in %.400s", text[max(0, i-300):])
		}
	}
}

// rawRequest sends a request on a new connection. With isSecond, another precedes it, so that the fast path parses it.
func rawRequest(t *testing.T, base, request, header string, isSecond bool) (res *http.Response, body string) {
	c, err := net.Dial("tcp", strings.TrimPrefix(base, "http://"))
	proxytest.Must(t, err)
	defer c.Close()
	in := bufio.NewReader(c)
	send := func(request, header string) {
		fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: edge\r\n%s\r\n", request, header)
		res, err = http.ReadResponse(in, &http.Request{Method: strings.Fields(request)[0]})
		proxytest.Must(t, err)
		body = proxytest.ReadAll(t, res.Body)
	}
	if isSecond {
		send("GET /open/first", "")
	}
	send(request, header)
	return res, body
}

func TestWeirMakesPathLinks(t *testing.T) {
	t.Parallel()
	camera := edgetest.Origin(t, origintest.Options{}).URL() + harness.LivePath
	s := startLinkSite(t, "-source", "/vod/cam="+camera)
	issue := func(claim string) (link struct {
		Token string
		URLs  map[string]string
	}) {
		res, err := http.Post(s.admin+"/api/v1/tokens", "application/json", strings.NewReader(claim))
		proxytest.Must(t, err)
		defer res.Body.Close()
		proxytest.Must(t, json.NewDecoder(res.Body).Decode(&link))
		return link
	}
	link, key := issue(`{"path":"/vod/cam","for":"1h"}`), issue(`{"path":"/vod/in","for":"1h","publish":true}`)
	wantSuffix := func(got, want string) {
		t.Helper()
		if !strings.HasSuffix(got, want) {
			t.Errorf("%q does not end in %q", got, want)
		}
	}
	wantSuffix(link.URLs["hls"], "/token="+link.Token+"/vod/cam/index.m3u8")
	wantSuffix(link.URLs["rtsp"], "/vod/cam?token="+link.Token)
	wantSuffix(key.URLs["rtsp"], "/vod/in?token="+key.Token)

	c := linkClient{s, s.http, &http.Transport{DisableKeepAlives: true}}
	for _, target := range []string{"/token=TOKEN/playlist.m3u", "/playlist.m3u?token=TOKEN"} {
		_, list := c.get(target, "X-Forwarded-Prefix", "/tv")
		wantSuffix(strings.TrimSpace(list), "\n"+s.http+"/tv/token=TOKEN/vod/cam.ts")
	}
	for _, target := range []string{"/token=TOKEN/vod/cam/?webrtc=off", "/vod/cam/?token=TOKEN&webrtc=off"} {
		_, page := c.get(target, "Accept", "text/html")
		if !strings.Contains(page, s.http+`/token=TOKEN/vod/cam/?webrtc=off" data-rtsp-token="token=TOKEN"`) {
			t.Errorf("%s offers no signed links", target)
		}
	}
	req, _ := http.NewRequest(http.MethodPut, s.http+"/token="+key.Token+"/vod/in/1.ts", nil)
	res, err := c.transport.RoundTrip(req)
	proxytest.Must(t, err)
	if res.Body.Close(); res.StatusCode < 400 {
		t.Errorf("a publishing key in the path: %s", res.Status)
	}
}

// A television keeps no cookies. The edge's own links for it play with the default settings, and stay private.
func TestTVLinksNeedNoCookie(t *testing.T) {
	t.Parallel()
	camera := edgetest.Origin(t, origintest.Options{}).URL() + harness.LivePath
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-i", harness.ClipPath(), "-c", "copy", "film.mp4")
	streams := []string{"-source", "/vod/cam=" + camera, "-vod", "/vod/films=file://" + dir}
	s := startLinkSite(t, append(streams, "-admission.token-transport", "cookie", "-timeshift", "/vod/cam=1m",
		"-timeshift.dir", t.TempDir())...)
	upper := harness.StartNode(t, append(streams, "-http", "127.0.0.1:0")...)
	lower := harness.StartCacheEdge(t, "http://"+upper.Front.HTTPAddr().String(),
		"-admission.keys", proxytest.File(t, "keys", []byte(linkKeys)))
	c := linkClient{s, s.http, &http.Transport{DisableKeepAlives: true}}
	for _, c := range []linkClient{c, {s, lower, c.transport}} {
		for _, index := range []string{"/vod/cam/ts.m3u8", "/vod/films/film.mp4/ts.m3u8"} {
			c.followWithoutCookies(index)
		}
	}
	proxytest.WaitFor(t, "a recording", func() bool {
		res, _ := c.get("/vod/cam/rewind.ts.m3u8?token=TOKEN")
		return res.StatusCode == http.StatusOK
	})
	c.followWithoutCookies("/vod/cam/rewind.ts.m3u8")
	for _, target := range []string{"/vod/cam/plain.m3u8", "/vod/films/film.mp4/index.m3u8", "/vod/mixed.m3u8"} {
		if _, body := c.get(target + "?token=TOKEN"); strings.Contains(body, "TOKEN") {
			t.Errorf("%s has the token", target)
		}
	}
	if res, body := c.get("/vod/static/ts.m3u8?token=TOKEN"); body != longPlaylist || res.Header.Get("Etag") == "" {
		t.Errorf("an origin's ts.m3u8 has %v and %.200s", res.Header, body)
	}
	if res, _ := c.get("/token=TOKEN/vod/1.ts"); res.StatusCode != http.StatusUnauthorized {
		t.Errorf("a token in the path: %s", res.Status)
	}
}

// followWithoutCookies requests an index, a playlist and a segment, which must all be private.
func (c linkClient) followWithoutCookies(index string) {
	at, _ := url.Parse(index + "?token=TOKEN")
	for range 3 {
		res, body := c.get(at.RequestURI())
		isPlaylist, hasCookie := strings.HasSuffix(at.Path, ".m3u8"), res.Header["Set-Cookie"] != nil
		isPrivate := strings.Contains(res.Header.Get("Cache-Control"), "private")
		if res.StatusCode != http.StatusOK || !isPrivate || hasCookie != isPlaylist {
			c.t.Fatalf("%s%s: %s with %v", c.base, at, res.Status, res.Header)
		}
		for line := range strings.Lines(body) {
			if isPlaylist && len(line) > 1 && line[0] != '#' {
				at, _ = at.Parse(strings.TrimSpace(line))
			}
		}
	}
}
