//go:build e2e && unix

package node

import (
	"context"
	"crypto/md5"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// flatFiles has the stream of each file in the folder /hls of serveFlatFolder.
var flatFiles = map[string]string{
	"cam.m3u8": "cam", "cam.mpd": "cam", "cam-2.ts": "cam", "cam-7.key": "cam", "cam-init.m4v": "cam",
	"cam-2.m3u8": "cam-2", "cam-2-7.ts": "cam-2", "cam-2.flv": "cam-2", "cam-init.m3u8": "cam-init",
	"cam_low.m3u8": "cam_low", "index.m3u8": "index", "paid.m3u8": "paid", "paid-1.ts": "paid",
}

var pathParameters = regexp.MustCompile(`;[^/]*`)

// serveFlatFolder is an origin with the quirks of several: it decodes twice, ignores path parameters, case in the
// folder and final dots, and takes a backslash for a slash. The header X-Stream names the stream of a file.
func serveFlatFolder(w http.ResponseWriter, r *http.Request) {
	raw, _, _ := strings.Cut(r.RequestURI, "?")
	p := pathParameters.ReplaceAllString(raw, "")
	for range 2 {
		p, _ = url.PathUnescape(p)
		p, _, _ = strings.Cut(p, "?")
	}
	dir, name := path.Split(path.Clean(strings.ReplaceAll(p, `\`, "/")))
	stream, exists := flatFiles[strings.TrimRight(name, ". ")]
	if !exists || !strings.EqualFold(dir, "/hls/") {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("X-Stream", stream)
	if strings.HasSuffix(name, ".m3u8") {
		fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\n%s-2.ts\n", stream)
	}
}

// startFlatEdge returns an edge in front of serveFlatFolder.
func startFlatEdge(t *testing.T, flags ...string) *securedEdge {
	origin := httptest.NewServer(http.HandlerFunc(serveFlatFolder))
	t.Cleanup(origin.Close)
	users := fmt.Sprintf("ann:Weir:%x path=/hls/cam\n", md5.Sum([]byte("ann:Weir:pw")))
	return startSecuredEdge(t, users, append(flags, "-rule", "/hls/#flat", "-admission.hook-timeout", "1m",
		"-origin", origin.URL+"#path=/hls,path=/HLS,path=/x")...)
}

// startStreamHook returns the URL of a hook that approves the streams for which allows is true.
func startStreamHook(t *testing.T, allows func(stream string) bool) string {
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q struct{ Path string }
		if json.NewDecoder(r.Body).Decode(&q) != nil || !allows(q.Path) {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(hook.Close)
	return hook.URL
}

// misspell returns a path that some server may take for that of a file in /hls.
func misspell(rng *rand.Rand, name string) string {
	pick := func(choices ...string) string { return choices[rng.IntN(len(choices))] }
	if i := rng.IntN(4 * len(name)); i < len(name) {
		name = name[:i] + fmt.Sprintf(pick("%%%02x", "%%25%02x"), name[i]) + name[i+1:]
	}
	folder := pick("/hls/", "/hls/", "/hls/", "//hls/./", "/HLS/", "/hls%2F", "/hls;a/", "/hls;%2Fa/", "/hls/cam/../",
		"/hls/cam/%252e%252e/", "/hls/cam/..%255c", "/hls/cam-init.%252f..%252f", "/x/%252e%252e/hls/",
		"http://edge/hls/")
	end := pick("", "", "", "/", ".", "%20", ";", ";-1.ts", ";/cam.m3u8", "%3F.ts", "%253Fcam-1.ts", "/.")
	return folder + name + end
}

var streamHeader = regexp.MustCompile(`(?m)^X-Stream: (\S+)`)

// Each kind of access to the stream cam opens all its files without an earlier request, and no spelling of a path opens
// a file of another stream.
func TestFlatFolderOpensOneStream(t *testing.T) {
	t.Parallel()
	var names []string
	for name := range flatFiles {
		names = append(names, name)
	}
	slices.Sort(names)
	f := func(kind string, g *securedEdge, query, header string) {
		t.Helper()
		opened := func(target string) string {
			_, head := g.sendHTTP(t, "GET "+target+query+" HTTP/1.1\nHost: edge\n"+header)
			if m := streamHeader.FindStringSubmatch(head); m != nil {
				return m[1]
			}
			return ""
		}
		for _, name := range names {
			if got := opened("/hls/" + name); (got != "") != (flatFiles[name] == "cam") {
				t.Errorf("%s: %s opens %q", kind, name, got)
			}
		}
		rng := rand.New(rand.NewPCG(1, uint64(len(kind))))
		for range 300 {
			target := misspell(rng, names[rng.IntN(len(names))])
			if got := opened(target); got != "" && got != "cam" {
				t.Errorf("%s: %s opens %s", kind, target, got)
			}
		}
	}
	g := startFlatEdge(t, "-admission.keys", "DIR/keys", "-admission.jwt", "DIR/jwt.pem",
		"-admission.users", "DIR/users")
	link := "?token=" + g.sign(t, admission.Claim{Path: "/hls/cam"})
	jwtWith := func(claim string, value any) string {
		return "?jwt=" + g.jwt(t, jwt.SigningMethodRS256, g.rsa,
			jwt.MapClaims{"exp": time.Now().Add(time.Hour).Unix(), claim: value})
	}
	f("link", g, link, "")
	f("JWT path", g, jwtWith("path", "/hls/cam"), "")
	f("JWT permissions", g, jwtWith("mediamtx_permissions",
		[]map[string]string{{"action": "read", "path": "~^hls/cam$"}, {"action": "read", "path": "hls"}}), "")
	f("password", g, "", "Authorization: "+proxytest.BasicAuth("ann", "pw")+"\n")
	f("anonymous", startFlatEdge(t, "-admission.keys", "DIR/keys", "-admission.anonymous", "/hls/cam"), "", "")
	allowList := startStreamHook(t, func(stream string) bool { return stream == "hls/cam" })
	f("hook that allows cam", startFlatEdge(t, "-admission.hook", allowList), "", "")
	denyList := startStreamHook(t, func(stream string) bool {
		exists := slices.ContainsFunc(names, func(name string) bool { return stream == "hls/"+flatFiles[name] })
		return stream == "hls/cam" || !exists
	})
	f("hook that denies the others", startFlatEdge(t, "-admission.hook", denyList), "", "")

	for range 2 { // the second is a hit
		_, list := getOnce(t, newTransport(t), "http://"+g.http+"/hls/cam.m3u8"+link)
		if !strings.Contains(list, "\ncam-2.ts"+link+"\n") {
			t.Errorf("the playlist does not carry the token: %s", list)
		}
	}
}

// Weir's own stream cam-2 is served as cam-2.ts, which at an origin would be a segment of cam.
func TestFlatFolderKeepsOwnStreams(t *testing.T) {
	t.Parallel()
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q struct{ Path, Query string }
		if json.NewDecoder(r.Body).Decode(&q) != nil || q.Query != "for=/"+q.Path {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(hook.Close)
	g := startFlatEdge(t, "-admission.keys", "DIR/keys", "-admission.hook", hook.URL, "-publish", "/hls/",
		"-rtmp", "127.0.0.1:0")
	key := g.sign(t, admission.Claim{Path: "/hls", Publish: true})
	encoder := harness.DialRTMPApp(t, g.n.Front.Addr("rtmp").String(), "/hls", "publish", "cam-2?token="+key)
	awaitStatus(t, encoder, "Publish.Start")
	proxytest.Go(t, func(ctx context.Context) { encoder.SendFrames(ctx, 1, func() bool { return false }) })
	for _, stream := range []string{"/hls/cam-2", "/hls/cam"} {
		for _, query := range []string{"?token=" + g.sign(t, admission.Claim{Path: stream}), "?for=" + stream} {
			code, head := g.sendHTTP(t, "HEAD /hls/cam-2.ts"+query+" HTTP/1.1\nHost: edge\n")
			if isOwn := code == 200 && !streamHeader.MatchString(head); isOwn != (stream == "/hls/cam-2") {
				t.Errorf("with access to %s: %s", stream, head)
			}
		}
	}
}
