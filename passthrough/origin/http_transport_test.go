package origin

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/tcp"
)

const okResponse = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

// A scriptedOrigin responds to /script with fixed bytes, and to other paths with okResponse.
type scriptedOrigin struct {
	script string // the connection is closed at "<close>", and reset if the script is "<reset>"
	conns  atomic.Int64
	open   atomic.Int64
	last   atomic.Pointer[net.Conn] // of the last request
}

func (s *scriptedOrigin) serve(t *testing.T, l net.Listener) {
	var wg sync.WaitGroup
	t.Cleanup(func() { l.Close(); wg.Wait() })
	wg.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			s.conns.Add(1)
			s.open.Add(1)
			wg.Go(func() { s.serveConn(c) })
		}
	})
}

func (s *scriptedOrigin) serveConn(c net.Conn) {
	defer s.open.Add(-1)
	defer c.Close()
	for r, closes := bufio.NewReader(c), false; !closes; {
		req, err := http.ReadRequest(r)
		if err != nil {
			return
		}
		s.last.Store(&c)
		response := okResponse
		if req.URL.Path == "/script" {
			response, closes = strings.CutSuffix(s.script, "<close>")
		}
		if response == "<reset>" {
			reset(c)
			return
		}
		io.WriteString(c, response) //nolint:errcheck // the client reports it
	}
}

func reset(c net.Conn) {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	c.(*net.TCPConn).SetLinger(0) //nolint:errcheck // the client reports it
	c.Close()
}

// transport starts the origin on a socket, or on pipes for the scheme "pipe", and returns its transport.
func (s *scriptedOrigin) transport(t *testing.T, scheme string) *originClient {
	var b *Balancer
	if scheme == "pipe" {
		l := proxytest.NewPipeListener()
		s.serve(t, l)
		b = balancer(t, "-origin", "http://192.0.2.7")
		b.Dial = l.DialContext
	} else {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		proxytest.Must(t, err)
		url := scheme + "://" + l.Addr().String()
		if scheme == "https" {
			cert := proxytest.Certificate(t)
			config := &tls.Config{Certificates: []tls.Certificate{cert}, DynamicRecordSizingDisabled: true}
			l = tls.NewListener(l, config)
			url += fmt.Sprintf("#fingerprint=%x", sha256.Sum256(cert.Certificate[0]))
		}
		s.serve(t, l)
		b = balancer(t, "-origin", url)
	}
	c := &originClient{t, b, b.all()[0]}
	t.Cleanup(c.o.closeIdle)
	return c
}

// An originClient uses the transport of one origin, without failover.
type originClient struct {
	t *testing.T
	b *Balancer
	o *origin
}

func (c *originClient) send(ctx context.Context, method, path string) (*http.Response, error) {
	return c.o.http.RoundTrip(c.b.originRequest(newRequest(c.t, method, path, nil).WithContext(ctx), c.o))
}

// get returns the body, followed by the text of any error.
func (c *originClient) get(method, path string) string {
	res, err := c.send(c.t.Context(), method, path)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	var body strings.Builder
	if _, err := io.Copy(&body, res.Body); err != nil {
		body.WriteString(" " + err.Error())
	}
	return body.String()
}

// A connection is reused only if the last response ended cleanly, and nothing followed it.
func TestConnectionReuse(t *testing.T) {
	t.Parallel()
	const ok, evil = "HTTP/1.1 200 OK\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil"
	long := strings.Repeat("x", 12_000) // longer than the read buffer, and within one TLS record
	for _, scheme := range []string{"http", "https"} {
		f := func(method, script, want string, wantConns int64) {
			t.Helper()
			s := &scriptedOrigin{script: script}
			c := s.transport(t, scheme)
			got, next := c.get(method, "/script"), c.get("GET", "/next")
			if !strings.HasPrefix(got, want) || want == "" && got != "" || next != "ok" || s.conns.Load() != wantConns {
				t.Errorf("%s %.80q: got %.80q and %q on %d connections, want %.80q on %d", scheme, script, got, next,
					s.conns.Load(), want, wantConns)
			}
		}
		f("GET", okResponse, "ok", 1)
		f("GET", "HTTP/1.1 103 Early Hints\r\n\r\n"+okResponse, "ok", 1)
		f("GET", ok+"Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nA: b\r\n\r\n", "a", 1)
		f("GET", "HTTP/1.1 304 Not Modified\r\nContent-Length: 2\r\n\r\n", "", 1)
		f("HEAD", ok+"Content-Length: 2\r\n\r\n", "", 1)

		f("HEAD", okResponse, "", 2)
		f("GET", okResponse+evil, "ok", 2)
		f("GET", ok+"Content-Length: 12000\r\n\r\n"+long+evil, long, 2)
		f("GET", okResponse+"<close>", "ok", 2)
		f("GET", ok+"Connection: close\r\nContent-Length: 1\r\n\r\na", "a", 2)
		f("GET", "HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\na", "a", 2)
		f("GET", "ICY 200 OK\r\n\r\nradio<close>", "radio", 2)
		f("GET", ok+"Content-Length: 3\r\n\r\nab<close>", "ab unexpected EOF", 2)
		f("GET", ok+"Transfer-Encoding: chunked\r\n\r\n1\r\na\r\nz\r\n", "a invalid byte", 2)
		f("GET", ok+"Content-Length: 1\r\nContent-Length: 2\r\n\r\nab", "http: message cannot contain multiple", 2)
		f("GET", "HTTP/1.1 101 Switching Protocols\r\n\r\n", "status 101", 2)
		f("GET", ok+strings.Repeat("A: "+long+"\r\n", 30), "response header exceeds", 2)
		f("GET", strings.Repeat("HTTP/1.1 102 "+long+"\r\n\r\n", 30), "response header exceeds", 2)
		f("GET", "<close>", "EOF", 2)
		f("GET", "<reset>", "read tcp", 2)
	}
}

func TestBytesOnIdleConnectionAreNoResponse(t *testing.T) {
	t.Parallel()
	s := &scriptedOrigin{}
	c := s.transport(t, "http")
	c.get("GET", "/a")
	idle := c.o.http.(*syncTransport).idle[0]
	io.WriteString(*s.last.Load(), "HTTP/1.1 408 Request Timeout\r\n\r\n") //nolint:errcheck // awaited below
	proxytest.Must(t, idle.stream.SetReadDeadline(time.Time{}))
	proxytest.WaitFor(t, "the bytes have arrived", func() bool {
		return tcp.SendIfQuiet(idle.raw, func() error { return io.EOF }) != io.EOF
	})
	if got := c.get("GET", "/b"); got != "ok" || s.conns.Load() != 2 {
		t.Errorf("got %q on connection %d", got, s.conns.Load())
	}
}

// A pausedSocket is the socket of a process that is paused for longer than quickWait before its first read.
type pausedSocket struct {
	syscall.RawConn
	pause func()
}

func (s pausedSocket) Read(f func(uintptr) bool) error {
	s.pause()
	return s.RawConn.Read(f)
}

func TestPauseDoesNotMakeConnectionStale(t *testing.T) {
	t.Parallel()
	s := &scriptedOrigin{}
	c := s.transport(t, "http")
	c.get("GET", "/a")
	idle := c.o.http.(*syncTransport).idle[0]
	idle.raw = pausedSocket{idle.raw, sync.OnceFunc(func() {
		proxytest.Must(t, idle.stream.SetReadDeadline(time.Unix(1, 0)))
	})}
	if got := c.get("GET", "/b"); got != "ok" || s.conns.Load() != 1 {
		t.Errorf("got %q on connection %d", got, s.conns.Load())
	}
}

// An origin may close an idle connection while the next request is on its way.
func TestRequestIsRepeatedOnNewConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &scriptedOrigin{script: "<close>"}
		c := s.transport(t, "pipe")
		var bodies []io.Reader
		for range 5 {
			res, err := c.send(t.Context(), "GET", "/a")
			proxytest.Must(t, err)
			bodies = append(bodies, res.Body)
		}
		_, err := io.ReadAll(io.MultiReader(bodies...))
		proxytest.Must(t, err)
		if got := c.get("GET", "/script"); got != "EOF" || s.conns.Load() != 6 {
			t.Errorf("got %q after %d connections, want one retry", got, s.conns.Load())
		}
		if synctest.Wait(); s.open.Load() != 4 {
			t.Errorf("%d of 5 idle connections are left, want 4", s.open.Load())
		}
	})
}

func TestUnfinishedResponseClosesConnection(t *testing.T) {
	f := func(want error, interrupt func(body io.Closer, cancel context.CancelCauseFunc)) {
		synctest.Test(t, func(t *testing.T) {
			s := &scriptedOrigin{script: "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na"}
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			res, err := s.transport(t, "pipe").send(ctx, "GET", "/script")
			proxytest.Must(t, err)
			time.AfterFunc(time.Second, func() { interrupt(res.Body, cancel) })
			_, err = io.ReadAll(res.Body)
			if synctest.Wait(); !errors.Is(err, want) || s.open.Load() != 0 {
				t.Errorf("%v, want %v; %d connections are open", err, want, s.open.Load())
			}
		})
	}
	f(io.ErrClosedPipe, func(body io.Closer, _ context.CancelCauseFunc) { body.Close() })
	f(errStalled, func(_ io.Closer, cancel context.CancelCauseFunc) { cancel(errStalled) })
}

// On a reused socket, timeouts and cancellation are armed only once the response is late, wherever it then stops.
func TestLateResponseOnReusedConnectionIsWatched(t *testing.T) {
	t.Parallel()
	const ok = "HTTP/1.1 200 OK\r\n"
	for _, scheme := range []string{"http", "https"} {
		for _, script := range []string{"", ok, "HTTP/1.1 103 Early Hints\r\n\r\n", ok + "Content-Length: 2\r\n\r\na"} {
			s := &scriptedOrigin{script: script}
			c := s.transport(t, scheme)
			c.get("GET", "/a")
			ctx, cancel := context.WithCancelCause(t.Context())
			req := c.b.originRequest(newRequest(t, "GET", "/script", nil).WithContext(ctx), c.o)
			timeout := headerTimeout{hard: time.Millisecond}
			if strings.HasSuffix(script, "a") {
				timeout = headerTimeout{}
			}
			res, err := c.b.send(c.o, req, timeout)
			if cancel(errStalled); err == nil {
				_, err = io.ReadAll(res.Body)
			}
			if !errors.Is(err, errStalled) || s.conns.Load() != 1 {
				t.Errorf("%s %q: %v on connection %d", scheme, script, err, s.conns.Load())
			}
			proxytest.WaitFor(t, "the connection is closed", func() bool { return s.open.Load() == 0 })
		}
	}
}

func TestIdleConnectionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &scriptedOrigin{}
		c := s.transport(t, "pipe")
		var bodies []io.Reader
		for range maxIdleConns + 10 {
			res, err := c.send(t.Context(), "GET", "/a")
			proxytest.Must(t, err)
			bodies = append(bodies, res.Body)
		}
		_, err := io.ReadAll(io.MultiReader(bodies...))
		proxytest.Must(t, err)
		for i, want := range []int64{maxIdleConns, 1, 0} {
			time.Sleep(idleConnTimeout * 2 / 3)
			if synctest.Wait(); s.open.Load() != want {
				t.Errorf("step %d: %d connections are open, want %d", i, s.open.Load(), want)
			}
			if i == 0 {
				c.get("GET", "/a")
			}
		}
	})
}
