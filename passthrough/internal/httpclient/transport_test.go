package httpclient

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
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

	"go.uber.org/zap"

	"weir/proxy/proxytest"
	"weir/proxy/sys/tcp"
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
	var dial func(context.Context) (net.Conn, error)
	if scheme == "pipe" {
		l := proxytest.NewPipeListener()
		s.serve(t, l)
		dial = func(ctx context.Context) (net.Conn, error) { return l.DialContext(ctx, "tcp", "192.0.2.7:80") }
	} else {
		dial = s.listen(t, scheme == "https")
	}
	c := &originClient{t, NewTransport(dial, zap.NewNop())}
	t.Cleanup(c.transport.CloseIdleConnections)
	return c
}

// listen starts the origin on a socket, and returns the function that dials it.
func (s *scriptedOrigin) listen(t *testing.T, isTLS bool) func(context.Context) (net.Conn, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	if isTLS {
		certificates := []tls.Certificate{proxytest.Certificate(t)}
		l = tls.NewListener(l, &tls.Config{Certificates: certificates, DynamicRecordSizingDisabled: true})
	}
	s.serve(t, l)
	return func(context.Context) (net.Conn, error) {
		if isTLS {
			return tls.Dial("tcp", l.Addr().String(), &tls.Config{InsecureSkipVerify: true})
		}
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			return nil, err
		}
		return tcp.Of(c), nil
	}
}

// An originClient uses the transport of one origin.
type originClient struct {
	t         *testing.T
	transport Transport
}

func (c *originClient) request(ctx context.Context, method, path string) *http.Request {
	req, err := http.NewRequestWithContext(ctx, method, "http://origin"+path, nil)
	proxytest.Must(c.t, err)
	return req
}

func (c *originClient) send(ctx context.Context, method, path string) (*http.Response, error) {
	return c.transport.RoundTrip(c.request(ctx, method, path))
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
	idle := c.transport.(*syncTransport).idle[0]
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
	idle := c.transport.(*syncTransport).idle[0]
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
	f(ErrStalled, func(_ io.Closer, cancel context.CancelCauseFunc) { cancel(ErrStalled) })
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
			req := c.request(ctx, "GET", "/script")
			timeout := Limits{Hard: time.Millisecond}
			if strings.HasSuffix(script, "a") {
				timeout = Limits{}
			}
			res, err := Send(c.transport, req, timeout, func() {})
			if cancel(ErrStalled); err == nil {
				_, err = io.ReadAll(res.Body)
			}
			if !errors.Is(err, ErrStalled) || s.conns.Load() != 1 {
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

func TestPeek(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := (&scriptedOrigin{script: "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na"}).transport(t, "pipe")
		released := 0
		open := func(path string) *Body {
			req := c.request(t.Context(), "GET", path)
			res, err := Send(c.transport, req, Limits{}, func() { released++ })
			proxytest.Must(t, err)
			return res.Body.(*Body)
		}
		body := open("/a")
		for n, want := range []string{"", "o", "ok", "ok"} {
			if got, err := body.Peek(n, time.Second); string(got) != want || err != nil {
				t.Errorf("Peek(%d) = %q, %v", n, got, err)
			}
		}
		if got, err := io.ReadAll(body); string(got) != "ok" || err != nil || released != 1 {
			t.Errorf("read %q, %v; released %d times", got, err, released)
		}
		if _, err := open("/script").Peek(2, time.Second); !errors.Is(err, ErrStalled) {
			t.Errorf("a stalled body: %v", err)
		}
	})
}
