//go:build e2e

package browser

import (
	"flag"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

var testClients = flag.Bool("clients", false, "test WebRTC with Firefox, pion, GStreamer and coturn")

// lanAddr is an address of testdata/isolated.sh, in which these tests run. Firefox does not connect to loopback.
const lanAddr = "10.77.0.1:0"

func needClients(t testing.TB) {
	if !*testClients {
		t.Skip("run make test-webrtc")
	}
}

// A page is a tab of either browser.
type page interface {
	navigate(url string)
	waitUntil(expression string)
}

func inEachBrowser(t *testing.T, test func(*testing.T, page)) {
	needClients(t)
	t.Run("Chromium", func(t *testing.T) { t.Parallel(); test(t, openTab(t, "about:blank", webrtcFlags...)) })
	t.Run("Firefox", func(t *testing.T) { t.Parallel(); test(t, openFirefox(t)) })
}

const (
	// Firefox plays VP9 over both transports. For H.264 over WebRTC, it would download a plug-in.
	vp9 = "-s 320x180 -c:v libvpx-vp9 -deadline realtime -cpu-used 8"

	isWebRTC    = "document.querySelector('video').srcObject"
	hasNoSignal = "document.getElementById('state').textContent === 'no signal'"
)

// awaitStream waits until the player page at url has a stream to play.
func awaitStream(t testing.TB, url string) {
	t.Helper()
	proxytest.WaitFor(t, url, func() bool {
		ok, _ := harness.ResponseContains(url, "200", "<video")
		return ok
	})
}

func TestClientsSeeASourceStop(t *testing.T) {
	inEachBrowser(t, func(t *testing.T, b page) {
		n, base := startWebRTCNode(t, "-webrtc", lanAddr, "-splitter.timeout", "1m",
			"-splitter.reconnect-timeout", "5m")
		source := publishFile(t, n, encode(t, vp9), "/in/cam")
		awaitStream(t, base+"/in/cam/")
		for query, transport := range map[string]string{"": isWebRTC, "?webrtc=0": "!" + isWebRTC} {
			b.navigate(base + "/in/cam/" + query)
			b.waitUntil(isLive + " && " + transport)
			source.Freeze()
			b.waitUntil(hasNoSignal + " && (window.stopped = performance.now())")
			// A browser sends a PLI after 3 s without a frame, which must not bring the old ones back.
			b.waitUntil("(window.wasLive ||= " + isLive + ") || performance.now() > stopped + 4000")
			b.waitUntil("!wasLive")
			source.Signal(syscall.SIGCONT)
			b.waitUntil(isLive + " && " + transport)
		}
	})
}

func TestClientsReturnAfterACrash(t *testing.T) {
	inEachBrowser(t, func(t *testing.T, b page) {
		web, rtsp, file := proxytest.ClosedAddr(t), proxytest.ClosedAddr(t), encode(t, vp9)
		start := func() *proxytest.Process {
			weir := proxytest.Start(t, exec.Command(harness.Binary(t), "-http", web, "-rtsp", rtsp,
				"-admin", "127.0.0.1:0", "-webrtc", lanAddr, "-publish", "/in/", "-splitter.udp", "",
				"-passthrough.udp", "", "-admission.shed-cpu", "0"))
			proxytest.WaitFor(t, "the edge to start", func() bool { return harness.Connect(rtsp) == nil })
			publishTo(t, file, "rtsp://"+rtsp+"/in/cam")
			return weir
		}
		weir := start()
		awaitStream(t, "http://"+web+"/in/cam/")
		b.navigate("http://" + web + "/in/cam/")
		b.waitUntil(isLive + " && " + isWebRTC)
		weir.Kill()
		b.waitUntil("!" + isWebRTC + " && document.getElementById('state').textContent === 'offline'")
		start()
		b.waitUntil(isLive + " && " + isWebRTC)
	})
}

// The WebSocket takes the only slot that the token allows, and must give it to WebRTC.
func TestClientsWithOneSlot(t *testing.T) {
	needClients(t)
	keys := []byte("k1 0123456789abcdef0123456789abcdef")
	sign := func(c admission.Claim) string {
		c.Path, c.Until = "/in/cam", time.Now().Add(time.Hour)
		token, err := admission.Sign(keys, "", c)
		proxytest.Must(t, err)
		return "?token=" + token
	}
	n, base := startWebRTCNode(t, "-admission.keys", proxytest.File(t, "keys", keys))
	publishFile(t, n, encode(t, vp9), "/in/cam"+sign(admission.Claim{Publish: true}))
	url := base + "/in/cam/" + sign(admission.Claim{Max: 1})
	awaitStream(t, url)
	b := openTab(t, url, webrtcFlags...)
	b.waitUntil(isLive + " && " + isWebRTC)
}

func TestClientsFirefoxExplainsLoopback(t *testing.T) {
	needClients(t)
	n, base := startWebRTCNode(t)
	publishFile(t, n, encode(t, vp9), "/in/cam")
	awaitStream(t, base+"/in/cam/")
	b := openFirefox(t)
	b.navigate(base + "/in/cam/")
	b.waitUntil(isLive + " && (document.getElementById('info').click(), true)")
	b.waitUntil("document.getElementById('figures').textContent.includes('loopback address')")
}

// awaitFrames waits until a client has printed a line for each frame of three seconds.
func awaitFrames(t testing.TB, client *exec.Cmd) {
	t.Helper()
	p := proxytest.Start(t, client)
	proxytest.WaitFor(t, "75 frames", func() bool { return p.HasExited() || strings.Count(p.Output(), "frame") >= 75 })
	if p.HasExited() {
		t.Fatalf("the client has exited: %s", harness.Tail(p.Output()))
	}
}

// The origin has AAC, so each answer rejects the audio.
func TestClientsWithoutABrowser(t *testing.T) {
	needClients(t)
	pion := filepath.Join(t.TempDir(), "viewer")
	out, err := exec.Command("go", "build", "-C", "../bench/testdata/wheppeer", "-o", pion, "./viewer").CombinedOutput()
	if err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	const path = harness.LivePath + "/whep"
	t.Run("pion", func(t *testing.T) {
		t.Parallel()
		n, base := startWebRTCNode(t)
		awaitFrames(t, exec.Command(pion, base+path))
		restarts, err := harness.Metric(n.Admin.Addr().String(), "weir_webrtc_restarts_total")
		if restarts != 0 || err != nil {
			t.Errorf("PLIs have replayed a GOP %v times; %v", restarts, err)
		}
	})
	t.Run("webrtcbin", func(t *testing.T) {
		t.Parallel()
		_, base := startWebRTCNode(t)
		awaitFrames(t, exec.Command("/usr/bin/python3", "testdata/webrtcbin.py", base+path))
	})
	t.Run("coturn", func(t *testing.T) {
		t.Parallel()
		_, base := startWebRTCNode(t, "-webrtc.ice-server", "turn:AUTH_SECRET:north@"+startTURN(t, "north"))
		awaitFrames(t, exec.Command(pion, base+path))
	})
}

// startTURN runs coturn with a shared secret until the test ends, and returns its address.
func startTURN(t testing.TB, secret string) (addr string) {
	proxytest.Need(t, "turnserver", "coturn")
	addr, dir := proxytest.ClosedAddr(t), t.TempDir()
	host, port, _ := net.SplitHostPort(addr)
	proxytest.Start(t, exec.Command("turnserver", "-n", "--listening-ip", host, "--listening-port", port,
		"--relay-ip", host, "--allow-loopback-peers", "--use-auth-secret", "--static-auth-secret", secret,
		"--realm", "test", "--no-cli", "--no-tls", "--no-dtls", "--log-file", "stdout",
		"--pidfile", dir+"/pid", "--db", dir+"/db"))
	proxytest.WaitFor(t, "coturn to start", func() bool { return harness.Connect(addr) == nil })
	return addr
}
