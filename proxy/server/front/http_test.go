package front

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func serveOK(http.ResponseWriter, *http.Request) {}

// Handlers see a normalized path and query for every form of request target.
func TestHTTPTargetIsNormalized(t *testing.T) {
	t.Parallel()
	type seen struct {
		url    url.URL
		viewer proxy.Viewer
	}
	got := make(chan seen, 1)
	d := startFront(t, fakeHandler{http: func(_ http.ResponseWriter, r *http.Request) {
		got <- seen{*r.URL, *proxy.ViewerFrom(r.Context())}
	}})
	f := func(target, viewerPath, want string) {
		t.Helper()
		c := d.sendHTTP(t,
			"GET "+target+" HTTP/1.1\r\nHost: edge\r\nAuthorization: Bearer abc\r\nUser-Agent: VLC/3\r\n\r\n")
		if res, _ := c.readHTTP(); res.StatusCode != 200 {
			t.Fatalf("GET %s = %d", target, res.StatusCode)
		}
		s := <-got
		if s.url.String() != want || s.url.RequestURI() != want || s.url.User != nil || s.url.Host != "" {
			t.Errorf("GET %s: URL %#v, want %s", target, s.url, want)
		}
		_, query, _ := strings.Cut(want, "?")
		v := proxy.Viewer{Addr: c.LocalAddr().(*net.TCPAddr).AddrPort(), Protocol: "http",
			Method: "GET", Target: target, Path: viewerPath, Query: query, Authorization: "Bearer abc",
			UserAgent: "VLC/3", Host: "edge"}
		if u, _ := url.ParseRequestURI(target); u.Host != "" {
			v.Host = u.Host
		}
		if s.viewer != v {
			t.Errorf("GET %s: viewer %+v, want %+v", target, s.viewer, v)
		}
	}
	f("/", "/", "/")
	f("/a/b.m3u8", "/a/b.m3u8", "/a/b.m3u8")
	f("//a//./b", "/a/b", "/a/b")
	f("/a?x=1&y=%2f", "/a", "/a?x=1&y=%2f")
	f("/door%20cam", "/door cam", "/door%20cam")
	f("/a%3Fb", "/a?b", "/a%3Fb")
	f("/%61", "/a", "/%61")
	// A trailing slash is kept.
	f("/a/", "/a", "/a/")
	f("/a//", "/a", "/a/")
	f("/a/?x=1", "/a", "/a/?x=1")
	f("/a?next=/", "/a", "/a?next=/")
	// The host of an absolute-form target is ignored.
	f("http://other:80/a/b", "/a/b", "/a/b")
	f("http://other/a/?x=1", "/a", "/a/?x=1")
	f("http://user:secret@other/a", "/a", "/a")
	f("http://other", "/", "/")
}

// The upstream target is the one that the client sent, without its credentials.
func TestUpstreamTargetKeepsEncoding(t *testing.T) {
	t.Parallel()
	f := func(gate proxy.Admitter, target, want string) {
		t.Helper()
		got := make(chan string, 1)
		d := startFront(t, fakeHandler{http: func(_ http.ResponseWriter, r *http.Request) {
			target := proxy.OriginalPath(r.URL)
			if r.URL.RawQuery != "" || r.URL.ForceQuery {
				target += "?" + r.URL.RawQuery
			}
			got <- target
		}}, func(c *Config) { c.Gate = gate })
		d.sendHTTP(t, "GET "+target+" HTTP/1.1\r\nHost: edge\r\n\r\n").readHTTP()
		if is := <-got; is != want {
			t.Errorf("GET %s goes upstream as %s, want %s", target, is, want)
		}
	}
	for _, target := range []string{
		"/C%2B%2B%20now.mp4", "/a+b", "/caf%E9.mp3", "/a//b/./c//", "//a/b", "/a%2Fb%2f", "/f(1)!.mp4",
		"/a?c=%7e&&b=2&b=1", "/a?",
	} {
		f(proxy.Open, target, target)
	}
	consumingGate := strippingGate{proxy.Open, &proxy.ConsumedCredentials{Parameters: []string{"token"}}}
	f(consumingGate, "/a%2Bb?v=2&token=x&a=%7e", "/a%2Bb?v=2&a=%7e")
	f(consumingGate, "//a/secret", "/a/secret") // some servers would read "a" as a host
	f(consumingGate, "///a//b", "/a//b")
	f(consumingGate, "/%2Fa%2F/b", "/a%2F/b")
	f(consumingGate, "/%2f%2F/a", "/a")
}

// A strippingGate consumes the given credentials.
type strippingGate struct {
	proxy.Admitter
	taken *proxy.ConsumedCredentials
}

func (g strippingGate) Check(_ context.Context, v *proxy.Viewer) error {
	v.Taken, v.Query = g.taken, g.taken.Strip(v.Query)
	return nil
}

func TestBadTargetIsRefusedBeforeGate(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{})
	f := func(code int, line string) {
		t.Helper()
		c := d.sendHTTP(t, line+" HTTP/1.1\r\nHost: edge\r\n\r\n")
		if res, _ := c.readHTTP(); res.StatusCode != code {
			t.Errorf("%s: %d, want %d", line, res.StatusCode, code)
		}
	}
	f(405, "CONNECT edge:443")
	f(400, "GET /a%2f..%2fb")
	f(400, "GET /a%5Cb")
	f(400, "GET /a/../b")
	f(400, "GET /%2e%2e/b")
	f(400, "GET /a%00")
	f(400, "GET http:secret")     // an opaque URL, which would be sent upstream unchecked
	f(400, "GET http:%2e%2e/cam") // likewise
	if n := d.gate.Count().Checks; n != 0 {
		t.Errorf("the gate was called %d times", n)
	}
}

// A readFromListener reports the readers passed to its connections' ReadFrom.
type readFromListener struct {
	net.Listener
	from chan io.Reader
}

func (h readFromListener) Accept() (net.Conn, error) {
	c, err := h.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return readFromConn{c.(*net.TCPConn), h.from}, nil
}

type readFromConn struct {
	*net.TCPConn
	from chan io.Reader
}

func (c readFromConn) ReadFrom(r io.Reader) (int64, error) {
	c.from <- r
	return c.TCPConn.ReadFrom(r)
}

// A file reaches the socket's ReadFrom, so that it is sent with sendfile.
func TestSendfile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "segment.ts")
	if err := os.WriteFile(name, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	f := func(how string, serve http.HandlerFunc) {
		t.Helper()
		d := newTestFront(t, fakeHandler{http: serve})
		remote := make(chan io.Reader, 9)
		d.http.Listener = readFromListener{d.http.Listener, remote}
		d.dialHTTP = func() (net.Conn, error) { return net.Dial("tcp", d.HTTPAddr().String()) }
		d.start(t)
		if _, body := d.sendHTTP(t, get).readHTTP(); len(body) != 1<<20 {
			t.Errorf("%s: read %d bytes", how, len(body))
		}
		if len(remote) == 0 {
			t.Fatalf("%s: the socket's ReadFrom was not used", how)
		}
		r := <-remote
		if l, ok := r.(*io.LimitedReader); ok {
			r = l.R
		}
		if _, ok := r.(syscall.Conn); !ok {
			t.Errorf("%s: the socket read from a %T, want a file", how, r)
		}
		proxytest.WaitFor(t, how+": all counted", func() bool { return d.http.out.Load() > 1<<20 })
	}
	f("ServeFile", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, name) })
	f("Copy", func(w http.ResponseWriter, _ *http.Request) {
		file, err := os.Open(name)
		if err != nil {
			t.Error(err)
			return
		}
		defer file.Close()
		w.Header().Set("Content-Length", "1048576")
		io.Copy(w, file) //nolint:errcheck
	})
}

// The header of an inline response waits for the file that follows it, and arrives also if no file does.
func TestInlineHeaderBeforeFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "segment.ts")
	proxytest.Must(t, os.WriteFile(name, []byte("0123456789"), 0o600))
	d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
		file, err := os.Open(name)
		if err != nil {
			t.Error(err)
			return
		}
		defer file.Close()
		n, _ := strconv.ParseInt(r.URL.RawQuery, 10, 64)
		w.Header().Set("Content-Type", "video/mp2t")
		w.Header().Set("Content-Length", r.URL.RawQuery)
		io.CopyN(w, file, n)
	}})
	request := func(n int) string { return "GET /a.ts?" + strconv.Itoa(n) + " HTTP/1.1\r\nHost: edge\r\n\r\n" }
	c := d.sendHTTP(t, request(1))
	c.readHTTP()
	for _, n := range []int{10, 0, 3} {
		io.WriteString(c, request(n))
		if res, body := c.readHTTP(); res.StatusCode != http.StatusOK || string(body) != "0123456789"[:n] {
			t.Errorf("%d bytes: status %d, %q", n, res.StatusCode, body)
		}
	}
}

// The response to a request with an unread body arrives, because net/http can half-close the connection instead of
// resetting it.
func TestLastResponseIsNotReset(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
	}})
	c := d.sendHTTP(t,
		"POST /cam HTTP/1.1\r\nHost: edge\r\nContent-Length: 9999999\r\n\r\n"+strings.Repeat("x", 100<<10))
	if res, _ := c.readHTTP(); res.StatusCode != 403 {
		t.Errorf("POST = %d", res.StatusCode)
	}
	if b, err := c.br.ReadByte(); err != io.EOF {
		t.Errorf("after the response: %q, %v, want the end", b, err)
	}
}
