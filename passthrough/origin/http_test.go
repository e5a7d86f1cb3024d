package origin

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// loadStep is the difference in fake load between consecutive origins of a rankedBalancer.
const loadStep = 1000

// httpBalancer returns a rankedBalancer for real sockets, which does not hedge just because the machine is slow.
func httpBalancer(t testing.TB, args ...string) *Balancer {
	t.Helper()
	b := rankedBalancer(t, args...)
	for _, o := range b.table.all() {
		o.headerLatency.Observe(proxytest.Timeout)
	}
	return b
}

// rankedBalancer returns a balancer without probes that prefers its origins in configuration order, by giving each a
// higher fake load than the one before.
func rankedBalancer(t testing.TB, args ...string) *Balancer {
	t.Helper()
	b := balancer(t, append([]string{"-origin.balance=leastconn", "-origin.health-interval=0"}, args...)...)
	for i, o := range b.table.all() {
		o.sessions = i * loadStep
	}
	return b
}

// resetHealth clears the health state of all origins.
func resetHealth(b *Balancer) {
	for _, o := range b.table.all() {
		b.table.mu.Lock()
		o.health = health.Health{}
		b.table.mu.Unlock()
	}
}

// httpOrigin starts a server that echoes each request in its Asked header.
func httpOrigin(t testing.TB) *httptest.Server {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Asked", strings.TrimSpace(strings.Join([]string{r.Method, r.Host, r.RequestURI, user, password,
			string(body)}, " ")))
		w.Header().Set("Coding", r.Header.Get("Accept-Encoding"))
		if strings.HasSuffix(r.URL.Path, "/moved") {
			http.Redirect(w, r, "/elsewhere", http.StatusFound)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// get sends a GET through b and returns the request as the origin saw it.
func get(t testing.TB, b *Balancer, url string) string {
	t.Helper()
	res, err := b.RoundTrip(newRequest(t, http.MethodGet, url, nil))
	if err != nil {
		t.Fatalf("GET %s: %v", url, err)
	}
	defer res.Body.Close()
	if res.Header.Get("Coding") != "" {
		t.Errorf("the origin received Accept-Encoding %q", res.Header.Get("Coding"))
	}
	return res.Header.Get("Asked")
}

func newRequest(t testing.TB, method, url string, body io.Reader) *http.Request {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, body)
	if err != nil {
		t.Fatal(err)
	}
	return req
}

func TestHTTPThrough(t *testing.T) {
	s := httpOrigin(t)
	host := strings.TrimPrefix(s.URL, "http://")
	b := httpBalancer(t, "-origin", "rtsp://"+proxytest.ClosedAddr(t), "-origin", "http://u:p%2Fq@"+host+"/base")
	proxytest.Background(t, b.Run)
	f := func(url, want string) {
		t.Helper()
		if got, want := get(t, b, url), "GET "+host+" "+want+" u p/q"; got != want {
			t.Errorf("%s: the origin received %q, want %q", url, got, want)
		}
	}
	f("/a/b.ts", "/base/a/b.ts")
	f("/a/b.m3u8?_HLS_msn=1&x=%20", "/base/a/b.m3u8?_HLS_msn=1&x=%20")
	f("/folder/", "/base/folder/")
	f("/two%20words", "/base/two%20words")
	f("", "/base/")
	if s := status(b)[1]; s.Dials != 1 || s.State != "up" {
		t.Errorf("five requests, status = %+v, want one dial", s)
	}
}

func TestHTTPWithHost(t *testing.T) {
	other, s := httpOrigin(t), httpOrigin(t)
	host := strings.TrimPrefix(s.URL, "http://")
	b := httpBalancer(t, "-origin", other.URL, "-origin", s.URL)
	proxytest.Background(t, b.Run)
	if got, want := get(t, b, s.URL+"/x"), "GET "+host+" /x"; got != want {
		t.Errorf("the server received %q, want %q", got, want)
	}
}

func TestHTTPFollowsNoRedirect(t *testing.T) {
	b := httpBalancer(t, "-origin", httpOrigin(t).URL)
	proxytest.Background(t, b.Run)
	res, err := b.RoundTrip(newRequest(t, http.MethodGet, "/moved", nil))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusFound {
		t.Errorf("status = %s, want 302", res.Status)
	}
}

func TestHTTPRequestIsNotChanged(t *testing.T) {
	b := httpBalancer(t, "-origin", "http://"+proxytest.ClosedAddr(t), "-origin",
		"http://u:p@"+strings.TrimPrefix(httpOrigin(t).URL, "http://"))
	proxytest.Background(t, b.Run)
	req := newRequest(t, http.MethodGet, "/x", nil)
	req.Host = "viewers.example"
	res, err := b.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if req.Host != "viewers.example" || req.URL.String() != "/x" || len(req.Header) != 0 {
		t.Errorf("the request has become %s %s %v", req.Host, req.URL, req.Header)
	}
	if res.Request.URL.User != nil {
		t.Error("the response's request has credentials in its URL")
	}
}

// noRewind hides the reader's type, so that http.NewRequest does not set GetBody.
type noRewind struct{ io.Reader }

func TestHTTPFallback(t *testing.T) {
	s := httpOrigin(t)
	b := httpBalancer(t, "-origin", "http://"+proxytest.ClosedAddr(t), "-origin", s.URL)
	proxytest.Background(t, b.Run)
	f := func(method string, body io.Reader, want string) {
		t.Helper()
		res, err := b.RoundTrip(newRequest(t, method, "/x", body))
		if err != nil {
			t.Errorf("%s: %v", method, err)
			return
		}
		defer res.Body.Close()
		if got := res.Header.Get("Asked"); !strings.HasPrefix(got, method+" ") || !strings.HasSuffix(got, want) {
			t.Errorf("%s: the origin received %q, want body %q", method, got, want)
		}
	}
	f(http.MethodGet, nil, "")
	f(http.MethodGet, http.NoBody, "")
	f(http.MethodPost, strings.NewReader("once more"), "once more")

	// A body without GetBody can be retried as long as it has not been read.
	body := &closeCounter{Reader: strings.NewReader("once")}
	f(http.MethodPost, body, "once")
	proxytest.WaitFor(t, "the body is closed", func() bool { return body.n.Load() == 1 })
}

type closeCounter struct {
	io.Reader
	n atomic.Int32
}

func (c *closeCounter) Close() error { c.n.Add(1); return nil }

// wantSessionsReleased checks that each request was released from its origin's load exactly once.
func wantSessionsReleased(t testing.TB, b *Balancer) {
	t.Helper()
	for _, o := range b.table.all() {
		proxytest.WaitFor(t, "sessions at origin "+o.name+" are given back, once", func() bool {
			b.table.mu.Lock()
			defer b.table.mu.Unlock()
			return o.sessions%loadStep == 0
		})
	}
}

func TestHTTPSessionsAreReleased(t *testing.T) {
	long := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write(make([]byte, 1<<20))
	}))
	defer long.Close()
	b := httpBalancer(t, "-origin", "http://"+proxytest.ClosedAddr(t), "-origin", long.URL)
	proxytest.Background(t, b.Run)
	f := func(end func(io.ReadCloser)) {
		t.Helper()
		res, err := b.RoundTrip(newRequest(t, "GET", "/x", nil))
		if err != nil {
			t.Fatal(err)
		}
		o := b.table.all()[1]
		b.table.mu.Lock()
		if o.sessions%loadStep != 1 {
			t.Errorf("%d slots are taken while the body is read", o.sessions)
		}
		b.table.mu.Unlock()
		end(res.Body)
		wantSessionsReleased(t, b)
		res.Body.Close()
		res.Body.Close()
		wantSessionsReleased(t, b)
	}
	f(func(r io.ReadCloser) { _, _ = io.Copy(io.Discard, r) })
	f(func(r io.ReadCloser) { r.Close() })
}

func TestHTTPHeadersForTheOrigin(t *testing.T) {
	var got http.Header
	var host string
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		got, host = r.Header, r.Host
	}))
	defer s.Close()
	b := httpBalancer(t, "-origin", s.URL)
	proxytest.Background(t, b.Run)
	f := func(preserve bool, header http.Header, wantHost string) {
		t.Helper()
		if b.opts.Host = "origin"; preserve {
			b.opts.Host = "preserve"
		}
		b.table.all()[0].Header = header
		req := newRequest(t, "GET", "/x", nil)
		req.Host = "viewers.example"
		req.Header.Set("X-Key", "the viewer's")
		res, err := b.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if host != wantHost || header != nil && got.Get("X-Key") != header.Get("X-Key") {
			t.Errorf("the origin received Host %q with %v", host, got)
		}
	}
	f(false, nil, strings.TrimPrefix(s.URL, "http://"))
	f(true, nil, "viewers.example")
	f(true, http.Header{"X-Key": {"ours"}, "Host": {"configured.example"}}, "configured.example")
}

// Each origin has its own connection pool and reuses its connection.
func TestHTTPPools(t *testing.T) {
	one, two := httpOrigin(t), httpOrigin(t)
	b := httpBalancer(t, "-origin", one.URL, "-origin", two.URL)
	proxytest.Background(t, b.Run)
	for range 5 {
		for _, s := range []*httptest.Server{one, two} {
			if got := get(t, b, s.URL+"/x"); !strings.Contains(got, strings.TrimPrefix(s.URL, "http://")) {
				t.Errorf("%s was meant, %q responded", s.URL, got)
			}
		}
	}
	for _, s := range status(b) {
		if s.Dials != 1 {
			t.Errorf("origin %s: %d dials for five requests, want 1", s.Name, s.Dials)
		}
	}
}

func TestHTTPNoOrigin(t *testing.T) {
	b := httpBalancer(t, "-origin", "rtsp://127.0.0.1", "-source", "/cam=rtsp://127.0.0.1")
	body := &closeCounter{Reader: strings.NewReader("x")}
	_, err := b.RoundTrip(newRequest(t, http.MethodPost, "/cam", body))
	wantRefusal(t, err, proxy.NoOrigin, 0)
	if n := body.n.Load(); n != 1 {
		t.Errorf("the body was closed %d times, want 1", n)
	}
}

func TestHTTPAllDown(t *testing.T) {
	b := httpBalancer(t, "-origin", "http://u:s3cr@"+proxytest.ClosedAddr(t), "-origin",
		"https://u:s3cr@"+proxytest.ClosedAddr(t))
	_, err := b.RoundTrip(newRequest(t, http.MethodGet, "/x", nil))
	if r := wantRefusal(t, err, proxy.OriginDown, 5*time.Second); strings.Contains(r.Error(), "s3cr") ||
		strings.Count(r.Error(), "origin 127") != 2 {
		t.Errorf("error = %q, want both origins and no secret", r)
	}
}

func TestHTTPDeadline(t *testing.T) {
	f := func(what string, dial func(context.Context, string, string) (net.Conn, error), origin string) {
		t.Helper()
		b := httpBalancer(t, "-origin", origin, "-origin", "http://"+proxytest.ClosedAddr(t))
		if dial != nil {
			b.Dial = dial
		}
		proxytest.Background(t, b.Run)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		_, err := b.RoundTrip(newRequest(t, http.MethodGet, "/x", nil).WithContext(ctx))
		if r := wantRefusal(t, err, proxy.OriginSlow, 5*time.Second); !errors.Is(r, context.DeadlineExceeded) &&
			!errors.Is(r, os.ErrDeadlineExceeded) {
			t.Errorf("%s: %v", what, r)
		}
	}
	release := make(chan struct{})
	f("no response to the dial", func(context.Context, string, string) (net.Conn, error) {
		<-release
		return nil, net.ErrClosed
	}, "http://127.0.0.1:1")
	close(release)
	mute, _ := proxytest.Listen(t, "127.0.0.1")
	f("no response to the request", nil, "http://"+mute)
}

func TestHTTPViewerLeaves(t *testing.T) {
	mute, conns := proxytest.Listen(t, "127.0.0.1")
	b := httpBalancer(t, "-origin", "http://"+mute)
	proxytest.Background(t, b.Run)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		c := <-conns
		cancel()
		c.Close()
	}()
	if _, err := b.RoundTrip(newRequest(t, http.MethodGet, "/x", nil).WithContext(ctx)); !errors.Is(err,
		context.Canceled) {
		t.Errorf("error = %v, want context.Canceled", err)
	}
}

// The origin receives the path with its original escaping, below the base path.
func TestPathsAsWritten(t *testing.T) {
	t.Parallel()
	s := httpOrigin(t)
	for _, base := range []string{"", "/base", "/b%2Bc/"} {
		b := balancerRun(t, "-origin", s.URL+base)
		for _, path := range []string{
			"/C%2B%2B%20now.mp4", "/C%2b%2b+now.mp4", "/a//b/./c//", "//a", "/caf%E9.mp3", "/f(1).mp4", "/a|b",
			"/a?b=%2f&&a=%7e", "/a?",
		} {
			req := newRequest(t, "GET", path, nil)
			written, _, _ := strings.Cut(path, "?")
			req.URL.Host, req.URL.Path, req.URL.RawPath = "", "/checked", written
			res, err := b.RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			want := strings.TrimSuffix(base, "/") + path
			if got := strings.Fields(res.Header.Get("Asked"))[2]; got != want {
				t.Errorf("base %q: requested %s, want %s", base, got, want)
			}
		}
	}
}

func TestRedirectRegainsStrippedPrefix(t *testing.T) {
	t.Parallel()
	mux := http.NewServeMux()
	mux.Handle("/hls/old", http.RedirectHandler("/hls/new", http.StatusFound))
	s := httptest.NewServer(mux)
	defer s.Close()
	b := balancerRun(t, "-origin", s.URL+"/hls#path=/tv,path=/radio,strip")
	for _, prefix := range []string{"/tv", "/radio"} {
		res, err := b.RoundTrip(newRequest(t, "GET", prefix+"/old", nil))
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if got := res.Header.Get("Location"); got != prefix+"/new" {
			t.Errorf("%s/old: status %d, Location %q", prefix, res.StatusCode, got)
		}
	}
}

// RoundTrip is Fetch without options.
func (b *Balancer) RoundTrip(req *http.Request) (*http.Response, error) {
	return b.Fetch(req, proxy.FetchOptions{})
}
