//go:build e2e

// Package deploy has only tests, which run the deployment files in this directory.
package deploy

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// balancedEdges is two edges behind a load balancer.
type balancedEdges struct {
	edges    [2]*edge
	balancer *proxytest.Process
	rtsp     string // the load balancer's addresses
	http     string
	config   string   // path of its configuration file
	origins  []string // URLs
}

// startEdges starts two edges, the first with the given drain notice. It copies the load balancer's shipped
// configuration, replacing the addresses and the old/new pairs in more.
func startEdges(t *testing.T, file, notice string, more ...string) *balancedEdges {
	t.Helper()
	proxytest.Must(t, build())
	origin := edgetest.Origin(t, origintest.Options{HTTP: "127.0.0.1:0"})
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Set-Cookie", r.Header.Get("Cookie"))
		w.Header().Set("Location", r.URL.RequestURI())
		if strings.HasSuffix(r.URL.Path, "/full") {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(echo.Close)
	s := &balancedEdges{
		rtsp: proxytest.ClosedAddr(t), http: proxytest.ClosedAddr(t),
		config:  filepath.Join(t.TempDir(), filepath.Base(file)),
		origins: []string{origin.URL(), origin.HTTPURL(), echo.URL},
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for i, shipped := range []string{"10.0.0.11", "10.0.0.12"} {
		e := startEdge(t, origin.URL()+","+origin.HTTPURL(), notice, file, "-origin", echo.URL+"#path=/echo/")
		s.edges[i], notice = e, "0s"
		more = append(more, e.replacements(shipped)...)
	}
	text := strings.NewReplacer(more...).Replace(string(b))
	if err := os.WriteFile(s.config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

// waitForBalancer waits until the load balancer listens.
func (s *balancedEdges) waitForBalancer(t *testing.T) {
	t.Helper()
	for _, addr := range []string{s.rtsp, s.http} {
		proxytest.WaitFor(t, "balancer listens", func() bool { return !isRefusing(addr) })
	}
}

// connectViewers connects four RTSP viewers, and checks that each edge gets two.
func (s *balancedEdges) connectViewers(t *testing.T) *viewerGroup {
	t.Helper()
	a := &viewerGroup{url: "rtsp://" + s.rtsp + "/live/clock"}
	for range 4 {
		a.join(t)
	}
	for i, e := range s.edges {
		if got, want := e.counts(t), (viewerCounts{viewers: 2, clients: 2}); got != want {
			t.Errorf("edge %d has %+v, want %+v", i+1, got, want)
		}
	}
	return a
}

// checkClientAddresses checks that the edges see four HTTP clients' own addresses instead of the load balancer's.
func (s *balancedEdges) checkClientAddresses(t *testing.T) {
	t.Helper()
	clients := func() int { return s.edges[0].counts(t).clients + s.edges[1].counts(t).clients }
	before := clients()
	for range 4 {
		web := &http.Client{Transport: &http.Transport{DialContext: dialFromNewAddress()}}
		res, err := web.Get("http://" + s.http + "/clip.m3u8")
		if err != nil {
			t.Fatal(err)
		}
		if proxytest.ReadAll(t, res.Body); res.StatusCode != http.StatusOK {
			t.Errorf("GET = %s, want 200", res.Status)
		}
		res.Body.Close()
		web.CloseIdleConnections()
	}
	if n := clients() - before; n != 4 {
		t.Errorf("the edges count %d viewers over HTTP, want 4", n)
	}
}

// checkDrain connects three more viewers while the first edge drains. They must go to the second edge, and the existing
// viewers must continue.
func (s *balancedEdges) checkDrain(t *testing.T, a *viewerGroup) {
	t.Helper()
	for range 3 {
		a.join(t)
	}
	if had, has := s.edges[0].counts(t).viewers, s.edges[1].counts(t).viewers; had != 2 || has != 5 {
		t.Errorf("%d and %d viewers, want 2 and 5", had, has)
	}
	a.waitForPackets(t)
}

// checkHTTP checks that an HTTP request reaches an edge, by expecting its 404.
func (s *balancedEdges) checkHTTP(t *testing.T) {
	t.Helper()
	res, err := http.Get("http://" + s.http + "/nothing")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusNotFound {
		t.Errorf("GET = %s, want 404", res.Status)
	}
}

// edgeOf returns the Via header of the edge that relays a client's request, which need not succeed.
func (s *balancedEdges) edgeOf(t *testing.T, client *http.Client, path string) string {
	t.Helper()
	res, err := client.Post("http://"+s.http+path, "", nil) // relayed, whatever its name is
	proxytest.Must(t, err)
	res.Body.Close()
	return res.Header.Get("Via")
}

// checkViewerAffinity checks that the viewers of one stream reach both edges, and that each stays at its edge, also
// after responses with status 503.
func (s *balancedEdges) checkViewerAffinity(t *testing.T) {
	t.Helper()
	edges := map[string]bool{}
	for i := 0; i < 4 || len(edges) < 2; i++ {
		client := &http.Client{Transport: &http.Transport{DialContext: dialFromNewAddress(), DisableKeepAlives: true}}
		want := s.edgeOf(t, client, "/cam/index.m3u8")
		edges[want] = true
		if want == "" || i == 100 {
			t.Fatalf("%d viewers are at the edges %v", i+1, edges)
		}
		for range 12 {
			s.edgeOf(t, client, "/echo/full")
		}
		for _, name := range []string{"weir_low.m3u8?_HLS_msn=3", "720p/init.mp4", "1.m4s?token=a/b", "manifest.mpd"} {
			if got := s.edgeOf(t, client, "/cam/"+name); got != want {
				t.Errorf("%s comes from %q, and its playlist from %q", name, got, want)
			}
		}
	}
}

// checkLongToken checks that the headers of a request and of its response may have several copies of a long token.
func (s *balancedEdges) checkLongToken(t *testing.T) {
	t.Helper()
	token := "t=" + strings.Repeat("x", 9000)
	req, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+s.http+"/echo/?"+token, nil)
	proxytest.Must(t, err)
	req.Header = http.Header{"Cookie": {token}, "Referer": {req.URL.String()}}
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(t, err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK || res.Header.Get("Set-Cookie") != token {
		t.Errorf("with a long token: %s, want 200 and the cookie", res.Status)
	}
}

// checkManyConnections holds 700 RTSP connections, which take 1400 files at the load balancer.
func (s *balancedEdges) checkManyConnections(t *testing.T) {
	t.Helper()
	for i := range 700 {
		c, err := dialFromNewAddress()(t.Context(), "tcp", s.rtsp)
		proxytest.Must(t, err)
		defer c.Close()
		c.SetDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read reports it
		fmt.Fprint(c, "OPTIONS rtsp://edge/cam RTSP/1.0\r\nCSeq: 1\r\n\r\n")
		if line, err := bufio.NewReader(c).ReadString('\n'); !strings.HasPrefix(line, "RTSP/1.0 200") {
			t.Fatalf("connection %d: %q, %v", i+1, line, err)
		}
	}
}

// checkWebSocket checks that the player's WebSocket delivers video through the load balancer.
func (s *balancedEdges) checkWebSocket(t *testing.T) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+s.http+"/live/clock/live.mp4", nil)
	proxytest.Must(t, err)
	req.Header = http.Header{
		"Connection": {"Upgrade"}, "Upgrade": {"websocket"}, "Origin": {"http://" + s.http},
		"Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"dGhlIHNhbXBsZSBub25jZQ=="},
	}
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(t, err)
	defer res.Body.Close()
	start, err := io.ReadAll(io.LimitReader(res.Body, 4096))
	if res.StatusCode != http.StatusSwitchingProtocols || !bytes.Contains(start, []byte("moof")) {
		t.Errorf("WebSocket: %s, %.100q, %v; want 101 and an MP4 fragment", res.Status, start, err)
	}
}

// HAProxy's active health checks keep new viewers from a draining edge while it still accepts connections.
func TestHAProxy(t *testing.T) {
	t.Parallel()
	s := startHAProxy(t, "1h")
	s.checkHTTP(t)
	a := s.connectViewers(t)
	s.checkClientAddresses(t)
	s.checkViewerAffinity(t)
	s.edges[0].Signal(syscall.SIGTERM)
	s.waitForLog(t, "edge1 is stopping")
	if isRefusing(s.edges[0].rtsp) {
		t.Error("the edge stopped accepting before the end of its drain notice")
	}
	s.checkDrain(t, a)
	s.checkHTTP(t)
	s.checkWebSocket(t)
	s.checkLongToken(t)
	s.checkWithoutOrigins(t)
}

// checkWithoutOrigins drains all origins of the second edge, and checks that HAProxy still passes requests to it.
func (s *balancedEdges) checkWithoutOrigins(t *testing.T) {
	t.Helper()
	for _, origin := range s.origins {
		_, name, _ := strings.Cut(origin, "://")
		proxytest.Must(t, exec.Command(binary, "origins", "-admin", s.edges[1].admin, "-drain", name).Run())
	}
	s.waitForLog(t, "edge2 is stopping")
	for listener, addr := range map[string]string{"rtsp": s.rtsp, "http": s.http} {
		res, err := http.Get("http://" + addr + "/.well-known/weir/readyz?exclude=passthrough")
		proxytest.Must(t, err)
		res.Body.Close()
		if res.StatusCode != http.StatusOK {
			t.Errorf("%s: %s", listener, res.Status)
		}
	}
}

// A draining edge refuses connections, and nginx retries on the other edge without the viewer noticing.
func TestNginx(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "nginx", "nginx libnginx-mod-stream")
	dir := t.TempDir()
	s := startEdges(t, "nginx/nginx.conf", "0s", "access_log off;", "access_log off; "+tempPaths(dir),
		"proxy_connect_timeout 1s", "proxy_connect_timeout 1m") // for a busy machine
	replace(t, s.config, "listen 8554", "listen "+s.rtsp, "listen 8080", "listen "+s.http,
		"worker_processes auto", "worker_processes 1")
	args := []string{"-c", s.config, "-e", "stderr", "-g", "daemon off; pid " + dir + "/pid;"}
	if out, err := exec.Command("nginx", append(args, "-t")...).CombinedOutput(); err != nil {
		if strings.Contains(string(out), `unknown directive "stream"`) {
			proxytest.Missing(t, "nginx's stream module", "libnginx-mod-stream")
		}
		t.Fatalf("nginx -t: %v\n%s", err, out)
	}
	const likeSystemd = `ulimit -Sn 1024 && exec nginx "$@"`
	s.balancer = proxytest.Start(t, exec.Command("sh", append([]string{"-c", likeSystemd, "sh"}, args...)...))
	s.waitForBalancer(t)
	s.checkHTTP(t)
	a := s.connectViewers(t)
	s.checkClientAddresses(t)
	s.checkViewerAffinity(t)
	s.edges[0].Signal(syscall.SIGTERM)
	proxytest.WaitFor(t, "edge stops accepting", func() bool { return isRefusing(s.edges[0].rtsp) })
	s.checkDrain(t, a)
	for range 5 {
		s.checkHTTP(t)
	}
	s.checkWebSocket(t)
	s.checkLongToken(t)
	s.checkManyConnections(t)
}

// tempPaths returns directives that move nginx's temporary files out of root's directories.
func tempPaths(dir string) string {
	var b strings.Builder
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		b.WriteString(kind + "_temp_path " + filepath.Join(dir, kind) + "; ")
	}
	return b.String()
}

// replace applies old/new pairs to a file. Every old string must occur.
func replace(t *testing.T, file string, oldnew ...string) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(oldnew); i += 2 {
		if !strings.Contains(string(b), oldnew[i]) {
			t.Fatalf("%s has no %q", file, oldnew[i])
		}
	}
	if err := os.WriteFile(file, []byte(strings.NewReplacer(oldnew...).Replace(string(b))), 0o600); err != nil {
		t.Fatal(err)
	}
}

// The edge of the production guide passes all checks of the HAProxy file that the guide links, and serves through it.
func TestProductionGuideBehindHAProxy(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "haproxy", "haproxy")
	proxytest.Must(t, build())
	guide, err := os.ReadFile("../docs/guides/production.md")
	proxytest.Must(t, err)
	_, settings, _ := strings.Cut(string(guide), "```yaml\n")
	settings, _, _ = strings.Cut(settings, "```")
	origin := edgetest.Origin(t, origintest.Options{HTTP: "127.0.0.1:0"})
	token := proxytest.File(t, "token", []byte("an-admin-token-of-32-characters!"))
	settings = strings.NewReplacer("http://10.0.0.1", origin.HTTPURL()+","+origin.URL(), "10.0.0.5", "127.0.0.1",
		"file:admin.token", "file:"+token, "${file:metrics.token}", "a-metrics-token-of-32-characters").Replace(settings)
	e := &edge{rtsp: proxytest.ClosedAddr(t), http: proxytest.ClosedAddr(t), admin: proxytest.ClosedAddr(t)}
	e.Process = proxytest.Start(t, exec.Command(binary, "-config", proxytest.File(t, "weir.yaml", []byte(settings)),
		"-rtsp", e.rtsp, "-http", e.http, "-admin", e.admin, "-admission.shed-cpu", "0"))
	t.Cleanup(e.Kill) // its drain delay is long
	e.waitUntilReady(t)

	shipped, err := os.ReadFile("haproxy/haproxy.cfg")
	proxytest.Must(t, err)
	s := &balancedEdges{rtsp: proxytest.ClosedAddr(t), http: proxytest.ClosedAddr(t)}
	closed := proxytest.ClosedAddr(t)
	dead := &edge{rtsp: closed, http: closed, admin: closed}
	config := strings.NewReplacer(slices.Concat(e.replacements("10.0.0.11"), dead.replacements("10.0.0.12"),
		[]string{"bind :8554", "bind " + s.rtsp, "bind :8080", "bind " + s.http})...).Replace(string(shipped))
	s.balancer = proxytest.Start(t, exec.Command("haproxy", "-db", "-f", proxytest.File(t, "cfg", []byte(config))))
	t.Cleanup(s.balancer.Kill)
	proxytest.WaitFor(t, "all checks have run", func() bool {
		return strings.Count(s.balancer.Output(), "/edge2 is DOWN") >= 4
	})
	s.checkHTTP(t)
	viewers := &viewerGroup{url: "rtsp://" + s.rtsp + "/live/clock"}
	viewers.join(t)
	viewers.waitForPackets(t)
	if out := s.balancer.Output(); strings.Contains(out, "/edge1 is ") {
		t.Errorf("the edge fails a check:\n%s", out)
	}
}
