//go:build e2e

package media

import (
	"crypto/md5"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// rtmpFlags enables the listeners for RTMP, RTMPS and HTTP. ca is the file of the certificate.
func rtmpFlags(t testing.TB) (flags []string, ca string) {
	dir := t.TempDir()
	proxytest.Must(t, harness.WriteKeyPair(dir, "edge", "127.0.0.1"))
	ca = filepath.Join(dir, "cert.pem")
	return []string{
		"-rtmp", "127.0.0.1:0", "-rtmps", "127.0.0.1:0", "-http", "127.0.0.1:0", "-request-timeout", "1m",
		"-tls.cert", ca, "-tls.key", filepath.Join(dir, "key.pem"), "-splitter.write-timeout", "1m",
		"-splitter.timeout", "1m",
	}, ca
}

func rtmpURL(n *edge.Node, scheme, path string) string {
	return scheme + "://" + n.Front.Addr(scheme).String() + path
}

func wantFFmpegPlays(t *testing.T, url, transport string) {
	t.Helper()
	proxytest.Must(t, harness.PlayFFmpeg(t, url, transport))
}

// adminText returns the responses of the admin API to some paths.
func adminText(t testing.TB, n *edge.Node, paths ...string) (all string) {
	t.Helper()
	for _, path := range paths {
		res, err := http.Get("http://" + n.Admin.Addr().String() + path)
		proxytest.Must(t, err)
		b, _ := io.ReadAll(res.Body) // a short body fails the caller's comparison
		res.Body.Close()
		all += string(b)
	}
	return all
}

func isLive(t testing.TB, n *edge.Node, path string) bool {
	return strings.Contains(adminText(t, n, "/api/v1/streams"+path), `"state":"live"`)
}

// Players get a stream from an RTSP origin over RTMP, RTMPS and HTTP-FLV, with a password that the access log omits.
func TestRTMPViewers(t *testing.T) {
	t.Parallel()
	flags, ca := rtmpFlags(t)
	accessLog := filepath.Join(t.TempDir(), "access.log")
	users := proxytest.File(t, "users", fmt.Appendf(nil, "anna:Weir:%x\n", md5.Sum([]byte("anna:Weir:s3cret"))))
	n, _ := harness.StartEdge(t, append(flags, "-log.access", accessLog, "-admission.users", users,
		"-publish", "/live/in")...)
	const login = "?user=anna&pass=s3cret"
	t.Run("players", func(t *testing.T) {
		for name, url := range map[string]string{
			"RTMP":  rtmpURL(n, "rtmp", harness.LivePath+login),
			"RTMPS": rtmpURL(n, "rtmps", harness.LivePath+login),
			"FLV":   "http://anna:s3cret@" + n.Front.HTTPAddr().String() + harness.LivePath + ".flv",
		} {
			t.Run(name, func(t *testing.T) { t.Parallel(); wantFFmpegPlays(t, url, "") })
		}
		t.Run("GStreamer", func(t *testing.T) {
			t.Parallel()
			proxytest.Must(t, harness.PlayGStreamer(t, rtmpURL(n, "rtmp", harness.LivePath+login), "tcp", 1, nil))
		})
	})
	t.Run("an edge pulls over RTMPS", func(t *testing.T) {
		source := "rtmps://anna:s3cret@" + n.Front.Addr("rtmps").String() + harness.LivePath + "#always,ca=" + ca
		puller := harness.StartNode(t, "-source", "/pulled="+source)
		proxytest.WaitFor(t, "the pull delivers", func() bool { return isLive(t, puller, "/pulled") })
	})
	t.Run("a viewer's password does not allow publishing", func(t *testing.T) {
		harness.DialRTMP(t, n.Front.Addr("rtmp").String(), "publish", "in"+login)
		waitForAdmin(t, n, "/metrics", `weir_publish_refused_total{reason="`+string(proxy.Forbidden)+`"} 1`)
	})
	harness.NeedPlayer(t, "ffmpeg")
	for target, want := range map[string]string{harness.LivePath: "Unauthorized", "/live/none" + login: "Not Found"} {
		out, _ := exec.Command("ffmpeg", "-nostdin", "-i", rtmpURL(n, "rtmp", target)).CombinedOutput()
		if !strings.Contains(string(out), "Server error: "+want) {
			t.Errorf("%s: ffmpeg does not show %q:\n%s", target, want, harness.Tail(string(out)))
		}
	}
	var text []byte
	proxytest.WaitFor(t, "the access log has a session and a refusal", func() bool {
		text, _ = os.ReadFile(accessLog)
		line := `"protocol":"RTMP","method":"PLAY","path":"` + harness.LivePath + `","status":`
		return strings.Contains(string(text), `"user":"anna",`+line+"200") &&
			strings.Contains(string(text), line+"401")
	})
	if strings.Contains(string(text), "s3cret") {
		t.Errorf("the access log has the password:\n%s", text)
	}
}

// An edge pushes a stream to nginx-rtmp and pulls it back, also after nginx has restarted. The key stays secret.
func TestRTMPPushAndPull(t *testing.T) {
	t.Parallel()
	addr := proxytest.ClosedAddr(t)
	nginx := proxytest.Start(t, harness.NginxRTMP(t, addr, 4096))
	core, logs := observer.New(zap.DebugLevel)
	url := "rtmp://" + addr + "/live/s3cret"
	n := harness.RunNode(t, zap.New(core), "-rtsp", "127.0.0.1:0", "-splitter.udp", "", "-http", "",
		"-splitter.write-timeout", "1m", "-admin", "127.0.0.1:0", "-origin", edgetest.Origin(t, origintest.Options{}).URL(),
		"-push", harness.LivePath+"="+url, "-source", "/back="+url+"#always")
	waitForPushes := func(count int) {
		proxytest.WaitFor(t, "the push starts", func() bool {
			return logs.FilterMessage("push started").Len() >= count
		})
	}
	waitForPushes(1)
	nginx.Kill()
	before := logs.FilterMessage("push started").Len()
	proxytest.Start(t, harness.NginxRTMP(t, addr, 4096))
	waitForPushes(before + 1)
	proxytest.WaitFor(t, "the pull delivers", func() bool { return isLive(t, n, "/back") })
	wantFFmpegPlays(t, "rtsp://"+n.Front.RTSPAddr().String()+"/back", "tcp")
	shown := adminText(t, n, "/status.json", "/api/v1/config", "/metrics", "/api/v1/sources")
	for _, e := range logs.All() {
		shown += fmt.Sprintln(e.Message, e.ContextMap())
	}
	if i := strings.Index(shown, "s3cret"); i >= 0 {
		t.Errorf("the stream key is shown: %s", shown[max(0, i-200):i+6])
	}
}
