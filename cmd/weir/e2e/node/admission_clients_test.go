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

// digestUser and basicUser are lines of files: where all can use Digest, it is
// offered.
func digestUser() string {
	return fmt.Sprintf("ann:Weir:%x path=/a path=/live class=gold\n", md5.Sum([]byte("ann:Weir:annssecret")))
}

func basicUser(t testing.TB) string {
	t.Helper()
	hashed, err := bcrypt.GenerateFromPassword([]byte("bobssecret"), bcrypt.MinCost)
	proxytest.Must(t, err)
	return fmt.Sprintf("bob:%s path=/b path=/live\n", hashed)
}

// TestGatePlayers plays with Basic, Digest and a token through a gate, over TCP
// and UDP, and is refused without.
func TestPlayersAuthenticate(t *testing.T) {
	proxytest.Slow(t)
	t.Parallel()
	g := startSecuredEdge(t, digestUser(), "-admission.users", "DIR/users", "-admission.keys", "DIR/keys")
	basic := startSecuredEdge(t, basicUser(t)+digestUser(), "-admission.users", "DIR/users")
	token := g.sign(t, admission.Claim{Path: "/live"})
	// Each player meets each way and each transport, and each way meets both transports.
	f := func(how, url, ffmpegBy, gstreamerBy string) {
		t.Run("ffmpeg/"+how+"/"+ffmpegBy, func(t *testing.T) {
			t.Parallel()
			proxytest.Retry(t, func(t testing.TB) error { return harness.PlayFFmpeg(t, url, ffmpegBy) })
		})
		t.Run("gstreamer/"+how+"/"+gstreamerBy, func(t *testing.T) {
			t.Parallel()
			proxytest.Retry(t, func(t testing.TB) error { return harness.PlayGStreamer(t, url, gstreamerBy, 50, 90, nil) })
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
			out, err := exec.CommandContext(t.Context(), "timeout", "60", "ffmpeg", "-nostdin", "-rtsp_transport", "tcp", "-i", url, "-t", "1", "-f", "null", "-").CombinedOutput()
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
			t.Errorf("the origin was asked %s", s)
		}
	})
}

// TestGateCurl asks with curl in every way it knows.
func TestCurlAuthenticates(t *testing.T) {
	proxytest.Need(t, "curl", "curl")
	t.Parallel()
	g := startSecuredEdge(t, digestUser(), "-admission.users", "DIR/users", "-admission.keys", "DIR/keys")
	basic := startSecuredEdge(t, basicUser(t)+digestUser(), "-admission.users", "DIR/users")
	request := func(g *securedEdge, path, want string, args ...string) {
		t.Helper()
		args = append(args, "-sS", "-m", "60", "-o", filepath.Join(t.TempDir(), "body"), "-w", "%{http_code}", "http://"+g.http+path)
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
	if s := g.upstream.String(); strings.Contains(s, token) || strings.Contains(s, "Authorization") || strings.Contains(s, "weir-token") {
		t.Errorf("the origin was asked %s", s)
	}
}

// TestGateHook has a server of somebody's own decide.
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
		w.Header().Set("X-Admit-TTL", "3600") // for as long as the test takes
	}))
	hook.Listener.Close()
	var err error
	hook.Listener, err = net.Listen("tcp", proxytest.Host()+":0") // nobody else takes its port when it has closed
	proxytest.Must(t, err)
	hook.Start()
	defer hook.Close()
	g := startSecuredEdge(t, "", "-admission.hook", hook.URL, "-admission.hook-timeout", "1m")
	if code, _ := g.sendHTTP(t, "GET /cam/index.m3u8?token=please HTTP/1.1\nHost: edge\nUser-Agent: player\n"); code != 200 {
		t.Errorf("GET: %d", code)
	}
	if b := <-requests; !strings.Contains(b, `"path":"cam"`) || !strings.Contains(b, `"protocol":"hls"`) || !strings.Contains(b, `"action":"read"`) ||
		!strings.Contains(b, `"ip":"127.0.0.1"`) || !strings.Contains(b, `"userAgent":"player"`) {
		t.Errorf("the hook was asked %s", b)
	}
	for n := range 20 {
		if code, _ := g.sendHTTP(t, fmt.Sprintf("GET /cam/%d.ts?token=please HTTP/1.1\nHost: edge\nUser-Agent: player\n", n)); code != 200 {
			t.Errorf("GET: %d", code)
		}
	}
	if len(requests) > 0 {
		t.Errorf("the hook was asked again: %s", <-requests)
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
		t.Errorf("DESCRIBE while the hook is away: %s", head)
	}
	if code, _ := g.sendHTTP(t, "GET /cam/99.ts?token=please HTTP/1.1\nHost: edge\nUser-Agent: player\n"); code != 200 {
		t.Error("who is known is refused while the hook is away")
	}
}
