//go:build e2e

package node

import (
	"crypto/md5"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// digestUser returns a line of a users file in htdigest format. The edge offers Digest only if every user has such a
// line.
func digestUser() string {
	return fmt.Sprintf("ann:Weir:%x path=/a path=/live class=gold\n", md5.Sum([]byte("ann:Weir:annssecret")))
}

func basicUser(t testing.TB) string {
	t.Helper()
	hashed, err := bcrypt.GenerateFromPassword([]byte("bobssecret"), bcrypt.MinCost)
	proxytest.Must(t, err)
	return fmt.Sprintf("bob:%s path=/b path=/live\n", hashed)
}

// ffmpeg and GStreamer play with Basic, Digest and token authentication, over TCP and UDP, and are rejected without
// credentials.
func TestPlayersAuthenticate(t *testing.T) {
	t.Parallel()
	g := startSecuredEdge(t, digestUser(), "-admission.users", "DIR/users", "-admission.keys", "DIR/keys")
	basic := startSecuredEdge(t, basicUser(t)+digestUser(), "-admission.users", "DIR/users")
	token := g.sign(t, admission.Claim{Path: "/live"})
	// Each player uses every method and both transports, and each method is used with both transports.
	f := func(how, url, ffmpegBy, gstreamerBy string) {
		t.Run("ffmpeg/"+how+"/"+ffmpegBy, func(t *testing.T) {
			t.Parallel()
			proxytest.Must(t, harness.PlayFFmpeg(t, url, ffmpegBy))
		})
		t.Run("gstreamer/"+how+"/"+gstreamerBy, func(t *testing.T) {
			t.Parallel()
			proxytest.Must(t, harness.PlayGStreamer(t, url, gstreamerBy, 2, nil))
		})
	}
	f("digest", "rtsp://ann:annssecret@"+g.rtsp+harness.LivePath, "tcp", "udp")
	f("basic", "rtsp://bob:bobssecret@"+basic.rtsp+harness.LivePath, "udp", "tcp")
	f("token", "rtsp://"+g.rtsp+harness.LivePath+"?token="+token, "tcp", "udp")
	t.Run("ffmpeg/refused", func(t *testing.T) {
		t.Parallel()
		harness.NeedPlayer(t, "ffmpeg")
		f := func(url, want string) {
			t.Helper()
			out, err := exec.CommandContext(t.Context(), "timeout", "60", "ffmpeg", "-nostdin", "-rtsp_transport",
				"tcp", "-i", url, "-t", "1", "-f", "null", "-").CombinedOutput()
			if err == nil || !strings.Contains(string(out), want) {
				t.Errorf("%s: %v, want %q:\n%s", url, err, want, harness.Tail(string(out)))
			}
		}
		f("rtsp://"+g.rtsp+harness.LivePath, "401 Unauthorized")
		f("rtsp://ann:wrong@"+g.rtsp+harness.LivePath, "401 Unauthorized")
		f("rtsp://bob:bobssecret@"+basic.rtsp+"/a/cam", "403 Forbidden")
	})
	t.Cleanup(func() {
		output := g.log.String() + basic.log.String()
		for _, secret := range []string{token, "annssecret", "bobssecret", "bobssecret", "response="} {
			if strings.Contains(output, secret) {
				t.Errorf("%q is in the log", secret)
			}
		}
		if s := g.upstream.String(); strings.Contains(s, "Authorization") {
			t.Errorf("requests at the origin: %s", s)
		}
	})
}

// curl authenticates with Basic, Digest, a query token, a bearer token and a cookie. No credential reaches the origin.
func TestCurlAuthenticates(t *testing.T) {
	proxytest.Need(t, "curl", "curl")
	t.Parallel()
	g := startSecuredEdge(t, digestUser(), "-admission.users", "DIR/users", "-admission.keys", "DIR/keys")
	basic := startSecuredEdge(t, basicUser(t)+digestUser(), "-admission.users", "DIR/users")
	request := func(g *securedEdge, path, want string, args ...string) {
		t.Helper()
		args = append(args, "-sS", "-m", "60", "-o", filepath.Join(t.TempDir(), "body"), "-w", "%{http_code}",
			"http://"+g.http+path)
		out, err := exec.CommandContext(t.Context(), "curl", args...).Output()
		if err != nil || string(out) != want {
			t.Errorf("curl %q: %s, %v, want %s", args, out, err, want)
		}
	}
	f := func(path, want string, args ...string) { t.Helper(); request(g, path, want, args...) }
	token := g.sign(t, admission.Claim{Path: "/a"})
	f("/a/x", "401")
	f("/a/x", "200", "--basic", "-u", "ann:annssecret")
	f("/a/x?q=1&r=2", "200", "--digest", "-u", "ann:annssecret")
	f("/a/x", "200", "--anyauth", "-u", "ann:annssecret")
	f("/a/x", "401", "--basic", "-u", "ann:wrong")
	f("/a/x", "401", "--digest", "-u", "ann:wrong")
	f("/b/x", "403", "--digest", "-u", "ann:annssecret")
	request(basic, "/b/x", "200", "--basic", "-u", "bob:bobssecret")
	request(basic, "/a/x", "200", "--anyauth", "-u", "ann:annssecret")
	f("/a/x?token="+token, "200")
	f("/b/x?token="+token, "403")
	f("/a/x", "200", "-H", "Authorization: Bearer "+token)
	f("/a/x", "200", "-b", "weir-token="+token+"; other=1")
	f("/a/x", "200", "--basic", "-u", "any:"+token)
	if s := g.upstream.String(); strings.Contains(s, token) || strings.Contains(s, "Authorization") ||
		strings.Contains(s, "weir-token") {
		t.Errorf("requests at the origin: %s", s)
	}
}

// An external HTTP hook decides on admission. Its decisions are cached, also while it is down.
func TestAdmissionHook(t *testing.T) {
	t.Parallel()
	requests := make(chan string, 100)
	hook := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		requests <- string(b)
		if !strings.Contains(string(b), `"token":"please"`) {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		w.Header().Set("X-Admit-TTL", "3600") // longer than the test
	}))
	hook.Listener.Close()
	var err error
	// a private address, so that no other test takes the port after Close
	hook.Listener, err = net.Listen("tcp", proxytest.Host()+":0")
	proxytest.Must(t, err)
	hook.Start()
	defer hook.Close()
	g := startSecuredEdge(t, "", "-admission.hook", hook.URL, "-admission.hook-timeout", "1m")
	if code, _ := g.sendHTTP(t,
		"GET /cam/index.m3u8?token=please HTTP/1.1\nHost: edge\nUser-Agent: player\n"); code != 200 {
		t.Errorf("GET: %d", code)
	}
	if b := <-requests; !strings.Contains(b, `"path":"cam"`) || !strings.Contains(b, `"protocol":"hls"`) ||
		!strings.Contains(b, `"action":"read"`) ||
		!strings.Contains(b, `"ip":"127.0.0.1"`) || !strings.Contains(b, `"userAgent":"player"`) {
		t.Errorf("request to the hook: %s", b)
	}
	for n := range 20 {
		if code, _ := g.sendHTTP(t,
			fmt.Sprintf("GET /cam/%d.ts?token=please HTTP/1.1\nHost: edge\nUser-Agent: player\n", n)); code != 200 {
			t.Errorf("GET: %d", code)
		}
	}
	if len(requests) > 0 {
		t.Errorf("a segment has caused a request to the hook: %s", <-requests)
	}
	if code, _ := g.sendRTSP(t, "DESCRIBE", "rtsp://edge/a/cam?token=please"); code != 200 {
		t.Errorf("DESCRIBE: %d", code)
	}
	if code, head := g.sendRTSP(t, "DESCRIBE", "rtsp://edge/a/cam"); code != 401 {
		t.Errorf("DESCRIBE without credentials: %s", head)
	}
	if code, head := g.sendRTSP(t, "DESCRIBE", "rtsp://edge/a/cam?token=now"); code != 403 && code != 401 {
		t.Errorf("DESCRIBE with a bad token: %s", head)
	}
	hook.Close()
	if code, head := g.sendRTSP(t, "DESCRIBE", "rtsp://edge/b/cam?token=please"); code != 503 {
		t.Errorf("DESCRIBE while the hook is down: %s", head)
	}
	if code, _ := g.sendHTTP(t, "GET /cam/99.ts?token=please HTTP/1.1\nHost: edge\nUser-Agent: player\n"); code != 200 {
		t.Error("an admitted viewer was rejected while the hook is down")
	}
}
