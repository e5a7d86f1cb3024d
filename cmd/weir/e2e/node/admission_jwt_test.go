//go:build e2e

package node

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"weir/proxy/proxytest"
)

// token returns a JWT with one claim that is valid for an hour.
func (g *securedEdge) token(t testing.TB, name string, claim any) string {
	t.Helper()
	return g.jwt(t, jwt.SigningMethodRS256, g.rsa, jwt.MapClaims{"exp": time.Now().Add(time.Hour).Unix(), name: claim})
}

// isAllowed reports whether the token grants url, which is "http:" or "rtsp:" followed by a path.
func (g *securedEdge) isAllowed(t testing.TB, token, url string) bool {
	t.Helper()
	var code int
	if path, ok := strings.CutPrefix(url, "http:"); ok {
		code, _ = g.sendHTTP(t, "GET "+path+" HTTP/1.1\nHost: edge\nAuthorization: Bearer "+token+"\n")
	} else {
		code, _ = g.sendRTSP(t, "DESCRIBE", "rtsp://"+g.rtsp+strings.TrimPrefix(url, "rtsp:")+"?token="+token)
	}
	if code != 200 && code != 403 {
		t.Errorf("%s: status %d", url, code)
	}
	return code == 200
}

// MediaMTX's playback permission grants recordings but no live stream, in any mode.
func TestPlaybackPermissionExcludesLive(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"splitter,cache,passthrough", "passthrough"} {
		g := startSecuredEdge(t, "", "-mode", mode, "-admission.jwt", "DIR/jwt.pem",
			"-admission.jwt-algorithms", "RS256")
		allowed := func(action string) string {
			return g.token(t, "mediamtx_permissions", []map[string]string{{"action": action, "path": ""}})
		}
		f := func(url string, read, playback bool) {
			t.Helper()
			if got := g.isAllowed(t, allowed("read"), url); got != read {
				t.Errorf("-mode %s: read opens %s: %v", mode, url, got)
			}
			if got := g.isAllowed(t, allowed("playback"), url); got != playback {
				t.Errorf("-mode %s: playback opens %s: %v", mode, url, got)
			}
		}
		f("rtsp:/a/cam", true, false)
		f("rtsp:/vod/clip", true, true)
		f("http:/a/index.m3u8", true, false)
		f("http:/a/seg7.ts", true, false)
		f("http:/a/movie.mp4", true, true)
		f("http:/get?path=a/cam&start=2026-01-02T03:04:05Z&duration=9", false, true)
		code, _ := g.sendRTSP(t, "SETUP", "rtsp://"+g.rtsp+"/a/cam/trackID=0?token="+allowed("playback"),
			"Transport: RTP/AVP/TCP;unicast;interleaved=0-1")
		if code != 403 {
			t.Errorf("-mode %s: SETUP of a live stream without DESCRIBE: status %d", mode, code)
		}
	}
}

// With only the playback permission, a response of unknown length may be live, and gets 403 in any mode.
func TestPlaybackPermissionRejectsGrowingFile(t *testing.T) {
	t.Parallel()
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, strings.Repeat("movie", 10_000)) //nolint:errcheck // the client sees the failure
		w.(http.Flusher).Flush()
		<-r.Context().Done() // keeps the response open
	}))
	t.Cleanup(origin.Close)
	for _, mode := range []string{"cache", "passthrough"} {
		g := startSecuredEdge(t, "", "-mode", mode, "-origin", origin.URL+"#path=/growing", "-admission.jwt",
			"DIR/jwt.pem", "-admission.jwt-algorithms", "RS256")
		req, err := http.NewRequest("GET", "http://"+g.http+"/growing/movie.mp4", nil)
		proxytest.Must(t, err)
		req.Close = true
		req.Header.Set("Authorization",
			"Bearer "+g.token(t, "mediamtx_permissions", []map[string]string{{"action": "playback", "path": ""}}))
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Errorf("-mode %s: %v", mode, err)
			continue
		}
		body, err := io.ReadAll(res.Body)
		res.Body.Close() //nolint:errcheck // the body was read
		if res.StatusCode != 403 || err != nil || strings.TrimSpace(string(body)) != "Forbidden" {
			t.Errorf("-mode %s: status %d, %.40q, %v", mode, res.StatusCode, body, err)
		}
	}
}

// A JWT without a path claim grants every path unless it has another audience. The edge warns of that, and a flag can
// forbid it.
func TestJWTWithoutPathClaim(t *testing.T) {
	t.Parallel()
	f := func(opens bool, output []string, flags ...string) {
		t.Helper()
		g := startSecuredEdge(t, "",
			append(flags, "-admission.jwt", "DIR/jwt.pem", "-admission.jwt-algorithms", "RS256")...)
		token := g.token(t, "sub", "ann")
		if slices.Contains(flags, "-admission.jwt-audience") {
			token = g.token(t, "aud", "here")
		}
		if got := g.isAllowed(t, token, "http:/a/movie.mp4"); got != opens {
			t.Errorf("%q: a token without a path opens one: %v", flags, got)
		}
		if !g.isAllowed(t, g.jwt(t, jwt.SigningMethodRS256, g.rsa,
			jwt.MapClaims{"exp": time.Now().Add(time.Hour).Unix(), "aud": "here", "path": "/a"}), "http:/a/movie.mp4") {
			t.Errorf("%q: a token with its path does not open it", flags)
		}
		var line string
		for l := range strings.Lines(g.log.String()) {
			if strings.Contains(l, "JWT settings are permissive") {
				line += l
			}
		}
		if strings.Count(line, "\n") != min(len(output), 1) ||
			len(output) > 0 && !strings.Contains(line, `"level":"warn"`) {
			t.Errorf("%q: logged %q", flags, line)
		}
		for _, flag := range []string{"-admission.jwt-paths", "-admission.jwt-audience"} {
			if want := strings.Contains(strings.Join(output, " "), flag); strings.Contains(line, flag) != want {
				t.Errorf("%q: logged %q; should mention %s: %v", flags, line, flag, want)
			}
		}
	}
	f(true, []string{"-admission.jwt-paths"})
	f(false, nil, "-admission.jwt-paths", "required")
	f(true, []string{"-admission.jwt-paths"}, "-admission.jwt-audience", "here")
	f(false, nil, "-admission.jwt-paths", "required", "-admission.jwt-audience", "here")
}
