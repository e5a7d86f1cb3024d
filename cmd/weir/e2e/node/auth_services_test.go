//go:build e2e && unix

package node

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// startNginx runs one HTTP server with the given directives, and returns its URL.
func startNginx(t *testing.T, directives string) string {
	addr := proxytest.Host() + harness.HTTPPort
	config := proxytest.File(t, "nginx.conf", fmt.Appendf(nil, `daemon off; master_process off; pid nginx.pid; events {}
http {
	access_log off; client_body_temp_path .; proxy_temp_path .;
	fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
	server { listen %s; %s }
}`, addr, directives))
	nginx := harness.FindProgram(t, "nginx", "nginx")
	proxytest.Start(t, exec.Command(nginx, "-e", "stderr", "-p", filepath.Dir(config), "-c", config))
	proxytest.WaitFor(t, "nginx listens", func() bool { return harness.Connect(addr) == nil })
	return "http://" + addr
}

// startSegmentOrigin returns the URL of an origin whose files can be cached, and the number of its requests.
func startSegmentOrigin(t *testing.T) (string, *atomic.Int64) {
	var requests atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !harness.IsCheck(r) {
			requests.Add(1)
		}
		w.Header().Set("Cache-Control", "public, max-age=600")
		if strings.HasSuffix(r.URL.Path, ".m3u8") {
			io.WriteString(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\nseg1.m4s\n#EXT-X-ENDLIST\n")
			return
		}
		io.WriteString(w, "media")
	}))
	t.Cleanup(origin.Close)
	return origin.URL, &requests
}

// getOnce sends one GET with header lines, and follows no redirect.
func getOnce(t *testing.T, transport http.RoundTripper, target string, lines ...string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, target, nil)
	proxytest.Must(t, err)
	for _, line := range lines {
		name, value, _ := strings.Cut(line, ": ")
		req.Header.Add(name, value)
	}
	res, err := transport.RoundTrip(req)
	proxytest.Must(t, err)
	defer res.Body.Close()
	return res, proxytest.ReadAll(t, res.Body)
}

func newTransport(t *testing.T) *http.Transport {
	transport := &http.Transport{TLSClientConfig: harness.InsecureTLS(), ForceAttemptHTTP2: true}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// sessionService admits a cookie below /vod/, and a key or a token everywhere. It sends browsers to a login page.
func sessionService(w http.ResponseWriter, r *http.Request) {
	uri := r.Header.Get("X-Original-URI")
	switch {
	case r.Header.Get("X-Api-Key") == "key", strings.HasSuffix(uri, "?token=good"):
	case r.Header.Get("Cookie") == "sid=good" && strings.HasPrefix(uri, "/vod/"):
	case r.Header.Get("Cookie") != "":
		w.WriteHeader(http.StatusForbidden)
	case r.Header.Get("Accept") == "text/html":
		w.Header().Set("Set-Cookie", "state=1")
		http.Redirect(w, r, "https://login.example/?next="+uri, http.StatusSeeOther)
	default:
		w.Header().Set("WWW-Authenticate", `Bearer realm="service"`)
		w.WriteHeader(http.StatusUnauthorized)
	}
}

func TestForwardAuthDecidesAsBehindNginx(t *testing.T) {
	t.Parallel()
	for _, server := range http2Servers {
		t.Run(server, func(t *testing.T) { testForwardAuth(t, server) })
	}
}

func testForwardAuth(t *testing.T, http2Server string) {
	var verdicts atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		verdicts.Add(1)
		sessionService(w, r)
	}))
	t.Cleanup(service.Close)
	direct, _ := startSegmentOrigin(t)
	nginx := startNginx(t, `location / { auth_request /auth; proxy_pass `+direct+`; }
		location = /auth { internal; proxy_pass `+service.URL+`; proxy_set_header X-Original-URI $request_uri; }`)
	origin, fills := startSegmentOrigin(t)
	keys := t.TempDir()
	proxytest.Must(t, harness.WriteKeyPair(keys, "edge", "127.0.0.1"))
	core, warnings := observer.New(zap.WarnLevel)
	n := harness.RunNode(t, zap.New(core), "-rtsp", "", "-admin", "127.0.0.1:0", "-http", "127.0.0.1:0",
		"-https", "127.0.0.1:0", "-tls.cert", keys+"/cert.pem", "-tls.key", keys+"/key.pem", "-origin", origin,
		"-admission.hook", service.URL, "-admission.hook-format", "forward", "-admission.hook-timeout", "1m",
		"-rule", "/#drop-request-header=Cookie,drop-request-header=X-Api-Key", "-https.http2-server", http2Server)
	edge, transport := "http://"+n.Front.HTTPAddr().String(), newTransport(t)

	f := func(path string, status int, lines ...string) {
		t.Helper()
		want, _ := getOnce(t, transport, nginx+path, lines...)
		// The fast path, HTTP/2, and with Pragma net/http's parser, which is last because it keeps the connection.
		for i, base := range []string{edge, "https://" + n.Front.HTTPSAddr().String(), edge} {
			if i == 2 {
				lines = append(lines, "Pragma: x", "Connection: close")
			}
			before := verdicts.Load()
			got, _ := getOnce(t, transport, base+path, lines...)
			challenge := got.Header.Values("WWW-Authenticate")
			if got.StatusCode != status || want.StatusCode != status ||
				!slices.Equal(challenge, want.Header.Values("WWW-Authenticate")) {
				t.Errorf("%s %v: %d %q, and from nginx %d; want %d",
					path, lines, got.StatusCode, challenge, want.StatusCode, status)
			}
			if caching := got.Header.Get("Cache-Control"); status == 200 && !strings.Contains(caching, "private") {
				t.Errorf("%s %v: Cache-Control: %s", path, lines, caching)
			}
			if n := verdicts.Load() - before; n != 1 {
				t.Errorf("%s %v: %d verdicts, want 1", path, lines, n)
			}
		}
	}
	f("/vod/seg1.m4s", 200, "Cookie: sid=good")
	f("/vod/seg1.m4s", 403, "Cookie: sid=other")
	f("/vod/seg1.m4s", 200, "X-Api-Key: key")
	f("/vod/seg1.m4s", 200, "X-Api-Key: key", "Via: 1.1 weir-1")
	f("/vod/seg1.m4s", 401)
	f("/vod/seg1.m4s?token=bad", 401)
	f("/paid/seg1.m4s", 403, "Cookie: sid=good", "X-Original-URI: /vod/seg1.m4s")
	if n := fills.Load(); n != 1 {
		t.Errorf("%d requests at the origin, want 1", n)
	}

	if _, list := getOnce(t, transport, edge+"/vod/a.m3u8?token=good"); !strings.Contains(list, "seg1.m4s?token=good") {
		t.Errorf("the playlist does not carry the token: %s", list)
	}
	res, _ := getOnce(t, transport, edge+"//vod/./%61.m3u8?x=%41", "Accept: text/html")
	if res.StatusCode != http.StatusSeeOther || res.Header.Get("Set-Cookie") != "state=1" ||
		res.Header.Get("Location") != "https://login.example/?next=/vod/a.m3u8?x=%41" {
		t.Errorf("a browser gets %d %v, want the service's redirect", res.StatusCode, res.Header)
	}
	if logged := warnings.FilterMessageSnippet("hook").All(); len(logged) > 0 {
		t.Errorf("warnings: %v", logged)
	}
}

func TestForwardAuthWithSecureLink(t *testing.T) {
	t.Parallel()
	service := startNginx(t, `location / {
		if ($http_x_original_uri ~ "^([^?]*)\?md5=([^&]*)&expires=(\d+)$") { set $file $1; set $md5 $2; set $until $3; }
		secure_link $md5,$until;
		secure_link_md5 "$until$file secret";
		if ($secure_link = "") { return 403; }
		if ($secure_link = "0") { return 410; }
		return 204;
	}`)
	origin, fills := startSegmentOrigin(t)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-origin", origin, "-rule", "/#unkeyed=md5,unkeyed=expires",
		"-admission.hook", service, "-admission.hook-format", "forward", "-admission.hook-timeout", "1m")
	transport := newTransport(t)
	f := func(path, signed string, ttl time.Duration, want int) {
		t.Helper()
		until := time.Now().Add(ttl).Unix()
		sum := md5.Sum(fmt.Append(nil, until, signed, " secret"))
		query := fmt.Sprintf("?md5=%s&expires=%d", base64.RawURLEncoding.EncodeToString(sum[:]), until)
		if res, _ := getOnce(t, transport, "http://"+n.Front.HTTPAddr().String()+path+query); res.StatusCode != want {
			t.Errorf("%s with a link for %s and %v: %d, want %d", path, signed, ttl, res.StatusCode, want)
		}
	}
	f("/vod/seg1.m4s", "/vod/seg1.m4s", time.Hour, 200)
	f("/vod/seg1.m4s", "/vod/seg1.m4s", 2*time.Hour, 200)
	f("/vod/seg1.m4s", "/vod/seg1.m4s", -time.Hour, 403)
	f("/vod/seg2.m4s", "/vod/seg1.m4s", time.Hour, 403)
	if n := fills.Load(); n != 1 {
		t.Errorf("%d requests at the origin, want 1", n)
	}
}

func TestHookSendsWhatNginxRTMPSends(t *testing.T) {
	t.Parallel()
	forms := make(chan url.Values, 1)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.ParseForm()
		r.PostForm.Set("request", r.Method+" "+r.URL.Path)
		forms <- r.PostForm
		if r.FormValue("name") == "hush" {
			w.Header().Set("Location", "renamed")
			w.WriteHeader(http.StatusFound)
		} else if r.FormValue("key") != "a b" {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(service.Close)
	nginx, edge := proxytest.Host()+harness.RTMPPort, proxytest.Host()+harness.RTMPPort
	hooks := "on_play " + service.URL + "/play; on_publish " + service.URL + "/publish;"
	proxytest.Start(t, harness.NginxRTMP(t, nginx, 4096, hooks))
	core, logs := observer.New(zap.DebugLevel)
	harness.RunNode(t, zap.New(core), "-rtsp", "", "-http", "127.0.0.1:0", "-admin", "127.0.0.1:0", "-rtmp", edge,
		"-publish", "/live/", "-admission.hook-format", "nginx-rtmp", "-admission.hook-timeout", "1m",
		"-admission.hook", service.URL+"/play", "-admission.publish-hook", service.URL+"/publish")
	proxytest.WaitFor(t, "nginx listens", func() bool { return harness.Connect(nginx) == nil })

	dial := func(addr, command, name string) (*harness.RTMPClient, url.Values) {
		c := harness.DialRTMPApp(t, addr, "tv.example/live", command, name)
		return c, <-forms
	}
	for _, command := range []string{"publish", "play"} {
		const name = "show?key=a%20b&user=ann&pass=pw"
		_, want := dial(nginx, command, name)
		c, got := dial(edge, command, name+"&name=other&addr=192.0.2.9")
		for _, own := range []string{"clientid", "type"} { // this client sends no type, which encoders set to live
			if want.Has(own) && got.Get(own) != "" {
				want.Set(own, got.Get(own))
			}
		}
		if !maps.EqualFunc(got, want, slices.Equal) {
			t.Errorf("%s: Weir sends %v, and nginx %v", command, got, want)
		}
		if command == "publish" {
			awaitStatus(t, c, "Publish.Start")
			proxytest.Go(t, func(ctx context.Context) { c.SendFrames(ctx, 1, func() bool { return false }) })
		} else {
			c.Frame(t)
		}
	}
	stranger, _ := dial(edge, "play", "show?key=wrong")
	awaitStatus(t, stranger, "Play.Unauthorized")
	renamed, _ := dial(edge, "publish", "hush?key=a%20b")
	awaitStatus(t, renamed, "Publish.Denied")
	if text := fmt.Sprint(logs.All()); strings.Contains(text, "hush") {
		t.Errorf("the log has the stream key: %s", text)
	}
}
