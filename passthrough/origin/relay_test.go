package origin

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"weir/passthrough"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/builtin"
)

// httpEdge starts an HTTP server that relays requests through b.
func httpEdge(t testing.TB, b *Balancer, gate *proxytest.FakeAdmitter) *httptest.Server {
	t.Helper()
	env := proxytest.Env(t)
	env.Upstream, env.Gate = b, gate
	r, err := passthrough.New(passthrough.Options{Timeout: proxytest.Timeout, WriteTimeout: proxytest.Timeout},
		builtin.Env{Env: env, Origins: b, Uplink: b.Uplink()})
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(http.HandlerFunc(r.ServeHTTP))
	t.Cleanup(s.Close)
	return s
}

// request sends a request to the edge and returns the response and its body.
func request(
	t testing.TB, edge *httptest.Server, method, path string, body io.Reader,
) (res *http.Response, text string, err error) {
	t.Helper()
	req := newRequest(t, method, edge.URL+path, body)
	res, err = edge.Client().Transport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	return res, string(b), err
}

func TestRelayedTickets(t *testing.T) {
	file := content(3 << 20)
	b := fileBalancer(t, &fileOrigin{file: file, header: etag(`"v1"`)})
	gate := &proxytest.FakeAdmitter{}
	edge := httpEdge(t, b, gate)
	if _, body, err := request(t, edge, "GET", "/movie.mp4", nil); err != nil || body != string(file) {
		t.Fatalf("%d bytes, %v", len(body), err)
	}
	proxytest.WaitFor(t, "the slot is released", func() bool { return gate.Count().Closes == 1 })
	if got := gate.Tickets()[0].Bytes(); got != len(file) {
		t.Errorf("%d bytes counted, want %d", got, len(file))
	}
}

// A body that fails midway and cannot be resumed is an error for the viewer, and the slot is released.
func TestRelayedBrokenBody(t *testing.T) {
	file := content(1 << 20)
	b := fileBalancer(t, &fileOrigin{file: file, header: etag(`W/"v1"`), dieAt: 300_000})
	gate := &proxytest.FakeAdmitter{}
	if res, body, err := request(t, httpEdge(t, b, gate), "GET", "/movie.mp4", nil); err == nil ||
		res.StatusCode != 200 {
		t.Errorf("%s, %d bytes and a clean end", res.Status, len(body))
	}
	proxytest.WaitFor(t, "the slot is released", func() bool { return gate.Count().Closes == 1 })
}

// A download through the relay survives the death of its origin.
func TestRelayedDownloadResumes(t *testing.T) {
	file := content(4 << 20)
	b := fileBalancer(t, &fileOrigin{file: file, header: etag(`"v1"`), dieAt: 1 << 20},
		&fileOrigin{file: file, header: etag(`"v1"`)})
	if _, body, err := request(t, httpEdge(t, b, &proxytest.FakeAdmitter{}), "GET", "/movie.mp4", nil); err != nil ||
		body != string(file) {
		t.Errorf("%d bytes, %v", len(body), err)
	}
}

func TestRelayedPostIsSentOnce(t *testing.T) {
	bad, asked := closingOrigin(t)
	other, otherAsked := closingOrigin(t)
	edge := httpEdge(t, balancerRun(t, "-origin", bad, "-origin", other), &proxytest.FakeAdmitter{})
	res, _, _ := request(t, edge, "POST", "/x", strings.NewReader("body"))
	if n := asked.Load() + otherAsked.Load(); res.StatusCode != 502 || n != 1 {
		t.Errorf("%s, sent %d times, want 502 and once", res.Status, n)
	}
	// After a failed dial, even a POST is retried.
	ok := httpOrigin(t)
	edge = httpEdge(t, balancerRun(t, "-origin", "http://"+proxytest.ClosedAddr(t), "-origin", ok.URL),
		&proxytest.FakeAdmitter{})
	if res, _, _ := request(t, edge, "POST", "/x",
		io.MultiReader(strings.NewReader("body"))); !strings.HasSuffix(res.Header.Get("Asked"), " body") {
		t.Errorf("%s, the origin received %q", res.Status, res.Header.Get("Asked"))
	}
}

func balancerRun(t testing.TB, args ...string) *Balancer {
	t.Helper()
	b := httpBalancer(t, args...)
	proxytest.Background(t, b.Run)
	return b
}

// A blocking LL-HLS playlist reload neither times out nor is retried on another origin.
func TestRelayedBlockingPlaylist(t *testing.T) {
	asked, ready := make(chan string, 2), make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked <- r.URL.RequestURI()
		<-ready
		fmt.Fprint(w, "#EXTM3U")
	}))
	t.Cleanup(s.Close)
	edge := httpEdge(t, balancerRun(t, "-origin", s.URL, "-origin", fixedStatusOrigin(t, 404)), &proxytest.FakeAdmitter{})
	got := make(chan string, 1)
	go func() {
		_, body, err := request(t, edge, "GET", "/cam/index.m3u8?_HLS_msn=7&_HLS_part=1", nil)
		got <- fmt.Sprint(body, err)
	}()
	if uri := <-asked; uri != "/cam/index.m3u8?_HLS_msn=7&_HLS_part=1" {
		t.Errorf("the origin got a request for %s", uri)
	}
	select {
	case early := <-got:
		t.Errorf("status %q before the origin", early)
	default:
	}
	close(ready)
	if s := <-got; s != "#EXTM3U<nil>" {
		t.Errorf("response = %q", s)
	}
}

// A WebSocket upgrade is relayed in both directions, and holds its slot until it closes.
func TestRelayedUpgrade(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, buf, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		fmt.Fprint(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
		rest, _ := io.ReadAll(buf)
		fmt.Fprintf(c, "%s after the half-close", rest)
	}))
	t.Cleanup(s.Close)
	b, gate := balancerRun(t, "-origin", s.URL), &proxytest.FakeAdmitter{}
	c, err := net.Dial("tcp", strings.TrimPrefix(httpEdge(t, b, gate).URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, "GET /ws HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	br := bufio.NewReader(c)
	if res, err := http.ReadResponse(br, nil); err != nil || res.StatusCode != 101 {
		t.Fatalf("%v, %v", res, err)
	}
	if gate.Count().Closes != 0 {
		t.Error("the slot was released when the connection was upgraded")
	}
	fmt.Fprint(c, "hello")
	_ = c.(*net.TCPConn).CloseWrite()
	if got, err := io.ReadAll(br); err != nil || string(got) != "hello after the half-close" {
		t.Errorf("read %q, %v", got, err)
	}
	proxytest.WaitFor(t, "the slot is released", func() bool { return gate.Count().Closes == 1 })
	wantSessionsReleased(t, b)
	if got := gate.Tickets()[0].Bytes(); got != len("hello after the half-close") {
		t.Errorf("%d bytes counted", got)
	}
}
