package front

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

const (
	options  = "OPTIONS * RTSP/1.0\r\nCSeq: 1\r\n\r\n"
	describe = "DESCRIBE rtsp://edge/cam RTSP/1.0\r\nCSeq: 2\r\n\r\n"
	get      = "GET /cam HTTP/1.1\r\nHost: edge\r\n\r\n"
)

// A fakeHandler calls its functions, and fails the test if the needed one is nil.
type fakeHandler struct {
	t    testing.TB
	rtsp func(context.Context, *proxy.RTSPConn)
	http http.HandlerFunc
}

func (l fakeHandler) ServeRTSP(ctx context.Context, c *proxy.RTSPConn) {
	if l.rtsp == nil {
		l.t.Errorf("%s %s has reached the handler", c.First.Method, c.First.URL)
		return
	}
	l.rtsp(ctx, c)
}

// Hit implements [proxy.FastHandler], so that all tests run on fast-path connections.
func (l fakeHandler) Hit(*proxy.FastRequest) *proxy.FastResponse { return nil }

func (l fakeHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if l.http == nil {
		l.t.Errorf("%s %s has reached the handler", r.Method, r.RequestURI)
		return
	}
	l.http(w, r)
}

// A testFront is a Front that runs until its test ends.
type testFront struct {
	*Front
	gate *proxytest.FakeAdmitter
	stop context.CancelFunc // like SIGTERM
	done chan struct{}      // closed when Run has returned
	// The dialers return sockets, or pipes in a synctest bubble.
	dialRTSP, dialHTTP   func() (net.Conn, error)
	dialRTSPS, dialHTTPS func() (net.Conn, error) // the caller starts TLS
	clientTimeout        time.Duration            // 0 disables it
}

// startFront runs a front on real sockets, by default with timeouts that no test reaches.
func startFront(t testing.TB, l fakeHandler, configure ...func(*Config)) *testFront {
	t.Helper()
	longTimeouts := func(c *Config) { c.RequestTimeout, c.IdleTimeout = 10*proxytest.Timeout, 10*proxytest.Timeout }
	d := newTestFront(t, l, append([]func(*Config){longTimeouts}, configure...)...)
	d.dialRTSP, d.dialHTTP = socketDialer(d.rtsp), socketDialer(d.http)
	d.dialRTSPS, d.dialHTTPS = socketDialer(d.rtsps), socketDialer(d.https)
	d.clientTimeout = proxytest.Timeout
	d.start(t)
	return d
}

// startFrontOnPipes runs a front in a synctest bubble.
func startFrontOnPipes(t testing.TB, l fakeHandler, configure ...func(*Config)) *testFront {
	t.Helper()
	d := newTestFront(t, l, configure...)
	d.dialRTSP, d.dialHTTP = pipeDialer(d.rtsp), pipeDialer(d.http)
	d.dialRTSPS, d.dialHTTPS = pipeDialer(d.rtsps), pipeDialer(d.https)
	d.start(t)
	return d
}

func newTestFront(t testing.TB, l fakeHandler, configure ...func(*Config)) *testFront {
	t.Helper()
	l.t = t
	d := &testFront{gate: &proxytest.FakeAdmitter{}, done: make(chan struct{})}
	cfg := Config{
		Options: Options{
			HTTP: "127.0.0.1:0", RTSP: "127.0.0.1:0", HTTP2Server: http2ServerOf(t),
			RequestTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute,
			DrainDelay: 5 * time.Second, DrainTimeout: 100 * time.Second,
		},
		Handler: l, Gate: d.gate, Metrics: prometheus.NewRegistry(), Log: proxytest.Logger(t),
	}
	for _, c := range configure {
		c(&cfg)
	}
	var err error
	if d.Front, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *testFront) start(t testing.TB) {
	ctx, stop := context.WithCancel(context.Background())
	d.stop = stop
	go func() {
		defer close(d.done)
		if err := d.Run(ctx); err != nil {
			t.Errorf("Run: %v", err)
		}
	}()
	t.Cleanup(func() {
		d.SetDrainTimeout(0)
		stop()
		<-d.done
	})
}

// A client sends raw requests.
type client struct {
	net.Conn
	t  testing.TB
	br *bufio.Reader
}

func (d *testFront) client(t testing.TB, dial func() (net.Conn, error)) *client {
	t.Helper()
	c, err := dial()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if d.clientTimeout > 0 {
		c.SetDeadline(time.Now().Add(d.clientTimeout)) //nolint:errcheck // the read reports it
	}
	return &client{c, t, bufio.NewReader(c)}
}

// sendRTSP connects to the RTSP port and sends a string.
func (d *testFront) sendRTSP(t testing.TB, send string) *client {
	t.Helper()
	c := d.client(t, d.dialRTSP)
	c.send(send)
	return c
}

func (d *testFront) sendHTTP(t testing.TB, send string) *client {
	t.Helper()
	c := d.client(t, d.dialHTTP)
	c.send(send)
	return c
}

func (c *client) send(s string) {
	c.t.Helper()
	if _, err := io.WriteString(c, s); err != nil {
		c.t.Fatalf("send %.60q: %v", s, err)
	}
}

// readRTSP reads an RTSP response.
func (c *client) readRTSP() *wire.Response {
	c.t.Helper()
	m, err := wire.NewReader(c.br).Next()
	if err != nil {
		c.t.Fatalf("RTSP response: %v", err)
	}
	return m.(*wire.Response)
}

// readHTTP reads an HTTP response and its body.
func (c *client) readHTTP() (*http.Response, string) {
	c.t.Helper()
	res, err := http.ReadResponse(c.br, nil)
	if err != nil {
		c.t.Fatalf("response: %v", err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		c.t.Fatalf("body: %v", err)
	}
	return res, string(b)
}

// readUntilClosed returns everything that arrives until the server closes the connection.
func (c *client) readUntilClosed() string {
	c.t.Helper()
	b, err := io.ReadAll(c.br)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("not closed; read %.60q", b)
	}
	return string(b)
}

func socketDialer(l *listener) (dial func() (net.Conn, error)) {
	return func() (net.Conn, error) { return net.Dial("tcp", l.Addr().String()) }
}

// pipeDialer replaces l's socket with in-memory pipes and returns their dialer, or nil if l is disabled.
func pipeDialer(l *listener) (dial func() (net.Conn, error)) {
	if l == nil {
		return nil
	}
	l.Listener.Close() //nolint:errcheck // unused
	p := proxytest.NewPipeListener()
	l.Listener = p
	return p.Dial
}

// message joins lines into a header block.
func message(l ...string) string { return strings.Join(l, "\r\n") + "\r\n\r\n" }

// advanceClock sleeps, which advances the clock of a synctest bubble.
func advanceClock(d time.Duration) { <-time.After(d) }

func TestMain(m *testing.M) { proxytest.Main(m) }
