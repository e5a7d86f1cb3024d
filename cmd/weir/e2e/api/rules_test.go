//go:build e2e

package api

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// bucket is an origin that forbids caching, and adds a header of its own.
func bucket(t *testing.T) *harness.RequestLoggingOrigin {
	return harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Amz-Request-Id", "7")
		if strings.Contains(r.URL.Path, "missing") {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Cache-Control", "no-cache")
		http.ServeContent(w, r, "1.ts", time.Time{}, strings.NewReader("some media"))
	})
}

// viewerOf returns a function that sends requests to n on one connection, so that they can take the fast path.
func viewerOf(t *testing.T, n *edge.Node) func(method, target string, header ...string) *http.Response {
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	return func(method, target string, header ...string) *http.Response {
		t.Helper()
		req, err := http.NewRequest(method, "http://"+n.Front.HTTPAddr().String()+target, nil)
		proxytest.Must(t, err)
		for pair := range slices.Chunk(header, 2) {
			req.Header.Set(pair[0], pair[1])
		}
		res, err := transport.RoundTrip(req)
		proxytest.Must(t, err)
		defer res.Body.Close()
		if res.ContentLength >= 0 {
			proxytest.ReadAll(t, res.Body)
		}
		return res
	}
}

func TestRulesApplyToEveryResponse(t *testing.T) {
	t.Parallel()
	const site = "https://site"
	for _, mode := range []string{"splitter,cache", "passthrough"} {
		origin, camera := bucket(t), edgetest.Origin(t, origintest.Options{})
		do := viewerOf(t, harness.StartNode(t, "-mode", mode, "-http", "127.0.0.1:0", "-passthrough.udp", "",
			"-origin", origin.URL, "-source", "/vod/cam="+camera.URL()+harness.LivePath,
			"-admission.keys", signingKeys(t), "-admission.anonymous", "/vod/", "-admission.anonymous", "/other/",
			"-rule", "/vod/#ttl=1h,unkeyed=device,response-header=X-Site:%20one,hide-header=x-amz-*,read-only,cors="+site,
			"-rule", "/closed#response-header=X-Site: one,cors="+site))
		check := func(status int, method, target string, header ...string) {
			t.Helper()
			for _, from := range []string{site, site, "https://other"} {
				res := do(method, target, append(header, "Origin", from)...)
				allowed := res.Header.Get("Access-Control-Allow-Origin")
				hasCORS := from == site && allowed == site || from != site && allowed == ""
				hasHeaders := res.Header.Get("X-Site") == "one" && res.Header["X-Amz-Request-Id"] == nil
				if res.StatusCode != status || !hasCORS || !hasHeaders {
					t.Errorf("%s: %s %s from %s: %s with %v", mode, method, target, from, res.Status, res.Header)
				}
			}
		}
		for device := range 3 {
			check(200, "GET", fmt.Sprint("/vod/1.ts?device=", device))
		}
		check(200, "HEAD", "/vod/1.ts")
		check(206, "GET", "/vod/1.ts", "Range", "bytes=1-2")
		check(404, "GET", "/vod/missing.ts")
		check(404, "GET", "/vod/missing.html", "Accept", "text/html")
		check(401, "GET", "/closed/1.ts")
		check(204, "OPTIONS", "/closed/1.ts", "Access-Control-Request-Method", "GET")
		check(405, "POST", "/vod/1.ts")
		if allowed := do("DELETE", "/vod/1.ts").Header.Get("Allow"); allowed != "GET, HEAD, OPTIONS" {
			t.Errorf("%s: Allow is %q", mode, allowed)
		}
		if h := do("GET", "/other/1.ts").Header; h["X-Site"] != nil || h["X-Amz-Request-Id"] == nil {
			t.Errorf("%s: another path has %v", mode, h)
		}
		if mode == "passthrough" {
			continue
		}
		check(200, "GET", "/vod/cam/index.m3u8")
		check(200, "GET", "/vod/cam/live.mp4")
		if asked := origin.Fetches("/vod/1.ts"); len(asked) != 1 || asked[0].URL.RawQuery != "device=0" {
			t.Errorf("the origin got %v", asked)
		}
	}
}

func TestRuleCannotShareProtectedResponse(t *testing.T) {
	t.Parallel()
	c := newClient(t, "-origin", bucket(t).URL, "-admission.keys", signingKeys(t), "-rule",
		"/#ttl=1h,response-header=Cache-Control: public%2C max-age=60,response-header=CDN-Cache-Control: max-age=60")
	do, token := viewerOf(t, c.node), c.issue(`{"path":"/a","for":"1h"}`).Token
	for want, request := range map[string][]string{
		"public, max-age=60 [max-age=60]": {"/a/1.ts?token=" + token},
		"max-age=60, private []":          {"/a/1.ts", "Authorization", "Bearer " + token},
		"no-store []":                     {"/a/1.ts"},
	} {
		for range 3 {
			h := do("GET", request[0], request[1:]...).Header
			if got := fmt.Sprint(h.Get("Cache-Control"), " ", h["Cdn-Cache-Control"]); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}
}

func TestRulesInACluster(t *testing.T) {
	t.Parallel()
	origin, key := bucket(t), filepath.Join(t.TempDir(), "keys")
	proxytest.Must(t, os.WriteFile(key, []byte(strings.Repeat("5a", 32)), 0o600))
	start := func(name string, more ...string) *edge.Node {
		return harness.StartNode(t, append(more, "-mode", "cache", "-http", "127.0.0.1:0", "-origin", origin.URL,
			"-cluster.listen", "127.0.0.1:0", "-cluster.key-file", key, "-cluster.name", name,
			"-rule", "/#ttl=1h,unkeyed=session,response-header=X-"+name+": 1")...)
	}
	one := start("One")
	two := start("Two", "-cluster.join", one.Peers.Nodes()[0].Gossip.String())
	viewers := []func(string, string, ...string) *http.Response{viewerOf(t, one), viewerOf(t, two)}
	folder := 0
	proxytest.WaitFor(t, "a fill through a peer", func() bool {
		folder++
		path := fmt.Sprintf("/%d/1.ts", folder)
		first, second := viewers[0]("GET", path+"?session=a").Header, viewers[1]("GET", path+"?session=b").Header
		if first["X-Two"] != nil || second["X-One"] != nil || first["X-One"] == nil {
			t.Fatalf("the edges sent %v and %v", first, second)
		}
		if strings.Count(strings.Join(first["Cache-Status"], ","), "weir-") < 2 {
			return false
		}
		for _, do := range viewers {
			do("GET", path+"?session=c")
		}
		if asked := origin.Fetches(path); len(asked) != 1 || asked[0].URL.RawQuery != "session=a" {
			t.Errorf("the origin got %v", asked)
		}
		return true
	})
}

func TestExplain(t *testing.T) {
	t.Parallel()
	a, b := bucket(t), bucket(t)
	hook := harness.NewCacheOrigin(t, func(http.ResponseWriter, *http.Request) { t.Error("the hook was called") })
	camera := proxytest.ClosedAddr(t)
	c := newClient(t, "-origin.balance", "roundrobin", "-origin", b.URL+"#path=/tv,backup",
		"-origin", strings.Replace(a.URL, "//", "//me:s3cret@", 1)+"/hls#path=/tv,strip",
		"-source", "/cam=rtsp://me:s3cret@"+camera+"/s3cret?s3cret", "-vod", "/films=file://"+clipFolder(t),
		"-admission.keys", signingKeys(t), "-admission.hook", hook.URL, "-admission.anonymous", "/tv/free/",
		"-rule", "/#ttl=1m,read-only", "-rule", "/tv/*.ts#ttl=1h,unkeyed=device", "-rule", "/tv/raw#ttl=0")
	explain := func(target, method string) api.Explanation {
		return result[api.Explanation](c, "explain", "?"+url.Values{"url": {target}, "method": {method}}.Encode(), "")
	}
	e := explain("http://me:s3cret@edge//tv/1.ts?token=s3cret&device=s3cret&sid=s3cret&v=1&md5=s3cret", "")
	got := fmt.Sprintln(e.Mode, e.Rules, e.Credentials, e.CacheKey, e.Unkeyed, e.Ignored)
	want := "cache [{/ command line [read-only] [ttl=1m]} {/tv/*.ts command line [ttl=1h unkeyed=device] []}] " +
		"[signed-url hook] //tv/1.ts?v=1&md5=*** [device] [sid]\n"
	if got != want {
		t.Errorf("got  %swant %s", got, want)
	}
	for _, u := range []struct{ target, method, want string }{
		{"/tv/free/a.m3u8", "",
			fmt.Sprintf("cache  0 /tv/free/a.m3u8 [%s/tv/free/a.m3u8 %s/hls/free/a.m3u8]", b.URL, a.URL)},
		{"/tv/raw/a", "", fmt.Sprintf("cache  2  [%s/tv/raw/a %s/hls/raw/a]", b.URL, a.URL)},
		{"/tv/1.ts", "PUT", "  0  []"},
		{"/cam/index.m3u8", "", "splitter /cam 2  [rtsp://" + camera + "/***]"},
		{"rtsp://edge/cam", "", "splitter /cam 2  [rtsp://" + camera + "/***]"},
		{"/films/clip.ts/index.m3u8", "", "cache /films/clip.ts 2 /films/clip.ts/index.m3u8 []"},
	} {
		e, urls := explain(u.target, u.method), []string{}
		for _, o := range e.Origins {
			urls = append(urls, o.URL)
		}
		if got := fmt.Sprintf("%s %s %d %s %v", e.Mode, e.Stream, len(e.Credentials), e.CacheKey, urls); got != u.want {
			t.Errorf("%s: got %q, want %q", u.target, got, u.want)
		}
	}
	for _, bad := range []string{"", "vod", "/a/../s3cret", "srt://edge", "http://me:s3cret@edge:port/"} {
		c.do(400, "explain", "?url="+url.QueryEscape(bad), "")
	}
	a.WantRequests(t, "/hls/1.ts", 0)
	for _, o := range result[api.ListPage[api.Origin]](c, "listOrigins", "", "").Items {
		if o.Sessions != 0 {
			t.Errorf("%s has %d sessions", o.Name, o.Sessions)
		}
	}
}
