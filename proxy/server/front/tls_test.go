package front

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// tlsFixture returns a function that enables both TLS listeners, and a client configuration that trusts their
// certificate.
func tlsFixture(t testing.TB) (configure func(*Config), clientTLS *tls.Config) {
	t.Helper()
	cert, key := writeKeyPair(t, t.TempDir(), "one", notAfter)
	b, err := os.ReadFile(cert)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(b)
	return func(c *Config) { c.HTTPS, c.RTSPS, c.Cert, c.Key = "127.0.0.1:0", "127.0.0.1:0", cert, key },
		&tls.Config{RootCAs: pool, ServerName: "edge"}
}

// tlsDialer wraps the connections of dial in TLS.
func tlsDialer(dial func() (net.Conn, error), clientTLS *tls.Config) func() (net.Conn, error) {
	return func() (net.Conn, error) {
		c, err := dial()
		if err != nil {
			return nil, err
		}
		return tls.Client(c, clientTLS), nil
	}
}

// http2Client returns an HTTP/2 client for the HTTPS listener.
func (d *testFront) http2Client(t testing.TB, clientTLS *tls.Config) *http.Client {
	tr := &http.Transport{TLSClientConfig: clientTLS.Clone(), ForceAttemptHTTP2: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return d.dialHTTPS() }}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: proxytest.Timeout}
}

// Handlers see that a request came over TLS, which they need for forwarding headers.
func TestHTTPS(t *testing.T) {
	t.Parallel()
	configure, clientTLS := tlsFixture(t)
	d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
		v := proxy.ViewerFrom(r.Context())
		if r.TLS == nil || !v.Secure || v.Protocol != "http" || r.URL.String() != "/cam" || !v.Addr.IsValid() {
			t.Errorf("TLS %v, viewer %+v, URL %v", r.TLS, v, r.URL)
		}
		io.WriteString(w, r.Proto) //nolint:errcheck
	}}, configure)
	res, err := d.http2Client(t, clientTLS).Get("https://edge//cam")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if b, _ := io.ReadAll(res.Body); string(b) != "HTTP/2.0" || res.ProtoMajor != 2 {
		t.Errorf("%s, the handler saw %s, want HTTP/2.0", res.Proto, b)
	}
	c := d.client(t, tlsDialer(d.dialHTTPS, clientTLS))
	c.send(get)
	if _, body := c.readHTTP(); body != "HTTP/1.1" {
		t.Errorf("the handler saw %s, want HTTP/1.1", body)
	}
}

func TestPlainIsNotSecure(t *testing.T) {
	t.Parallel()
	configure, _ := tlsFixture(t)
	d := startFront(t, fakeHandler{
		http: func(_ http.ResponseWriter, r *http.Request) {
			if proxy.ViewerFrom(r.Context()).Secure || r.TLS != nil {
				t.Error("HTTP is marked secure")
			}
		},
		rtsp: func(_ context.Context, c *proxy.RTSPConn) {
			if c.Viewer.Secure || c.TCP() == nil {
				t.Error("RTSP is marked secure")
			}
		},
	}, configure)
	d.sendHTTP(t, get).readHTTP()
	d.sendRTSP(t, describe).readUntilClosed()
}

// The handler reads decrypted requests, and cannot write around TLS.
func TestRTSPS(t *testing.T) {
	t.Parallel()
	configure, clientTLS := tlsFixture(t)
	d := startFront(t, fakeHandler{rtsp: func(_ context.Context, c *proxy.RTSPConn) {
		if v := c.Viewer; !v.Secure || v.Protocol != "rtsp" || v.Path != "/cam" || c.TCP() != nil {
			t.Errorf("viewer %+v, TCP %v", v, c.TCP())
		}
		b := make([]byte, len(describe))
		if _, err := io.ReadFull(c, b); err != nil || string(b) != describe {
			t.Errorf("read %q, %v", b, err)
		}
		io.Copy(c, strings.NewReader("secret")) //nolint:errcheck
		if _, ok := c.Conn.(io.ReaderFrom); ok {
			t.Error("a way past TLS")
		}
	}}, configure)
	c := d.client(t, tlsDialer(d.dialRTSPS, clientTLS))
	c.send(options)
	if res := c.readRTSP(); res.Code != 200 {
		t.Errorf("OPTIONS = %d", res.Code)
	}
	c.send(describe)
	if got := c.readUntilClosed(); got != "secret" {
		t.Errorf("read %q, want secret", got)
	}
	s := c.Conn.(*tls.Conn).ConnectionState()
	if s.NegotiatedProtocol != "" || s.Version < tls.VersionTLS12 {
		t.Errorf("%s, ALPN %q, want none", tls.VersionName(s.Version), s.NegotiatedProtocol)
	}
}

func TestOldTLSIsRefused(t *testing.T) {
	t.Parallel()
	configure, clientTLS := tlsFixture(t)
	d := startFront(t, fakeHandler{}, configure)
	clientTLS.MinVersion, clientTLS.MaxVersion = tls.VersionTLS10, tls.VersionTLS11
	for _, l := range []*listener{d.rtsps, d.https} {
		if _, err := io.WriteString(d.client(t, tlsDialer(socketDialer(l), clientTLS)), get); err == nil {
			t.Errorf("%s: TLS 1.1 was accepted", l.Addr())
		}
		proxytest.WaitFor(t, "failure counted", func() bool { return l.handshakeFailures.Load() == 1 })
	}
}

// A countingConn counts the bytes on the wire.
type countingConn struct {
	net.Conn
	in, out *atomic.Uint64
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.in.Add(uint64(n))
	return n, err
}

func (c countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.out.Add(uint64(n))
	return n, err
}

// The byte counters include the overhead of TLS.
func TestBytesUnderTLS(t *testing.T) {
	t.Parallel()
	configure, clientTLS := tlsFixture(t)
	d := startFront(t, fakeHandler{
		rtsp: func(_ context.Context, c *proxy.RTSPConn) {
			io.WriteString(c, strings.Repeat("x", 50<<10))
		}, //nolint:errcheck // the counters are checked
		http: func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, strings.Repeat("x", 50<<10))
		}, //nolint:errcheck // the counters are checked
	}, configure)
	f := func(l *listener, request string) {
		t.Helper()
		var in, out atomic.Uint64
		c := d.client(t, tlsDialer(func() (net.Conn, error) {
			c, err := socketDialer(l)()
			return countingConn{c, &in, &out}, err
		}, clientTLS))
		c.send(request)
		if got := c.readUntilClosed(); len(got) < 50<<10 {
			t.Errorf("read %d bytes", len(got))
		}
		c.Close()
		proxytest.WaitFor(t, "connection closed", func() bool { return l.open.Load() == 0 })
		// The client's close_notify may reach a closed socket.
		if s := l.status(); s.OutBytes != in.Load() || s.InBytes > out.Load() || s.InBytes+100 < out.Load() ||
			in.Load() < 50<<10 {
			t.Errorf("%+v, the client has seen %d in and %d out", s, in.Load(), out.Load())
		}
	}
	f(d.rtsps, describe)
	f(d.https, "GET /cam HTTP/1.0\r\n\r\n")
}

// Failed handshakes are counted and logged only at debug level. TCP health checks are not counted.
func TestFailedHandshakes(t *testing.T) {
	t.Parallel()
	configure, _ := tlsFixture(t)
	core, logs := observer.New(zapcore.DebugLevel)
	reg := prometheus.NewRegistry()
	d := startFront(t, fakeHandler{}, configure, func(c *Config) { c.Log, c.Metrics = zap.New(core), reg })
	f := func(l *listener, protocol string) {
		t.Helper()
		for range 3 {
			d.client(t, socketDialer(l)).Close()
		}
		for _, garbage := range []string{get, describe, "\x16\x03\x01\x00\x05hello"} {
			c := d.client(t, socketDialer(l))
			c.send(garbage)
			io.Copy(io.Discard, c) //nolint:errcheck // until it is closed or reset
		}
		proxytest.WaitFor(t, "all closed", func() bool { s := l.status(); return s.Total == 6 && s.Open == 0 })
		if got := protocolMetrics(t, reg, protocol)["handshake_failures_total"]; got != 3 ||
			l.status().HandshakeFailures != 3 {
			t.Errorf("%s: %v failures, %+v, want 3", protocol, got, l.status())
		}
	}
	f(d.rtsps, "rtsps")
	f(d.https, "https")
	if n := logs.FilterMessage("handshake failed").FilterLevelExact(zapcore.DebugLevel).Len(); n != 6 {
		t.Errorf("logged %d handshakes, want 6", n)
	}
	for _, e := range logs.FilterMessage("handshake failed").All() {
		remote, _ := e.ContextMap()["from"].(string)
		reason, _ := e.ContextMap()["error"].(string)
		if _, err := netip.ParseAddrPort(remote); err != nil || reason == "" {
			t.Errorf("logged %v, want an address and an error", e.ContextMap())
		}
	}
	for _, e := range logs.FilterLevelExact(zapcore.WarnLevel).All() {
		t.Errorf("warned: %s", e.Message)
	}
	if _, ok := protocolMetrics(t, reg, "rtsp")["handshake_failures_total"]; ok {
		t.Error("plain RTSP counts handshakes")
	}
}

func TestGateComesBeforeTheHandshake(t *testing.T) {
	t.Parallel()
	configure, clientTLS := tlsFixture(t)
	d := startFront(t, fakeHandler{}, configure, func(c *Config) {
		c.Gate = &proxytest.FakeAdmitter{RefuseAccept: &proxy.Refusal{Reason: proxy.Full}}
	})
	for _, l := range []*listener{d.rtsps, d.https} {
		c := tls.Client(d.client(t, socketDialer(l)), clientTLS)
		if err := c.Handshake(); err == nil {
			t.Error("handshake with a refused client")
		}
		if s := l.status(); s.Refused != 1 || s.Total+s.InBytes+s.OutBytes+s.HandshakeFailures != 0 {
			t.Errorf("%+v, want 1 refused and nothing else", s)
		}
	}
}

func TestSlowHandshakeDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	configure, clientTLS := tlsFixture(t)
	d := startFront(t, fakeHandler{http: serveOK}, configure)
	for _, l := range []*listener{d.rtsps, d.https} {
		for range 3 {
			d.client(t, socketDialer(l)) // sends nothing
		}
	}
	c := d.client(t, tlsDialer(d.dialRTSPS, clientTLS))
	c.send(options)
	if res := c.readRTSP(); res.Code != 200 {
		t.Errorf("OPTIONS = %d", res.Code)
	}
	h := d.client(t, tlsDialer(d.dialHTTPS, clientTLS))
	h.send(get)
	h.readHTTP()
}

func TestTimeoutsOverTLS(t *testing.T) {
	configure, clientTLS := tlsFixture(t)
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{http: serveOK}, configure)
		f := func(what string, c *client, want time.Duration) {
			t.Helper()
			if got := timeUntilClosed(c); got != want {
				t.Errorf("%s: closed after %v, want %v", what, got, want)
			}
		}
		f("rtsps without a hello", d.client(t, d.dialRTSPS), testFirstByteTimeout)
		f("https without a hello", d.client(t, d.dialHTTPS), testFirstByteTimeout)
		// The handshake counts toward the timeout of the first request.
		c := d.client(t, tlsDialer(d.dialRTSPS, clientTLS))
		advanceClock(testFirstByteTimeout / 2)
		c.Conn.(*tls.Conn).Handshake() //nolint:errcheck // checked below
		f("rtsps without a request", c, testFirstByteTimeout/2)
		c = d.client(t, tlsDialer(d.dialRTSPS, clientTLS))
		c.send(options)
		c.readRTSP()
		f("rtsps after OPTIONS", c, testIdleTimeout)
		c = d.client(t, tlsDialer(d.dialHTTPS, clientTLS))
		c.send(get)
		c.readHTTP()
		f("https after a request", c, testIdleTimeout)
	})
}

// A read timeout does not break a TLS connection. Handlers rely on that to stop their readers.
func TestReadDeadlineUnderTLS(t *testing.T) {
	t.Parallel()
	configure, clientTLS := tlsFixture(t)
	d := startFront(t, fakeHandler{rtsp: func(_ context.Context, c *proxy.RTSPConn) {
		io.ReadFull(c, make([]byte, len(describe))) //nolint:errcheck // replayed by the front
		c.SetReadDeadline(time.Now())               //nolint:errcheck
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Read: %v, want a timeout", err)
		}
		c.SetReadDeadline(time.Time{}) //nolint:errcheck
		io.WriteString(c, "go on\n")   //nolint:errcheck
		io.CopyN(c, c, 5)              //nolint:errcheck
	}}, configure)
	c := d.client(t, tlsDialer(d.dialRTSPS, clientTLS))
	c.send(describe)
	if s, err := c.br.ReadString('\n'); s != "go on\n" {
		t.Fatalf("read %q, %v", s, err)
	}
	c.send("hello")
	if got := c.readUntilClosed(); got != "hello" {
		t.Errorf("read %q, want hello", got)
	}
}

// An HTTP/2 request in progress completes during the drain, and an RTSPS viewer is canceled like any other.
func TestDrainUnderTLS(t *testing.T) {
	configure, clientTLS := tlsFixture(t)
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		d := startFrontOnPipes(t, fakeHandler{
			http: func(w http.ResponseWriter, r *http.Request) {
				<-release
				io.WriteString(w, "whole") //nolint:errcheck
			},
			rtsp: func(ctx context.Context, c *proxy.RTSPConn) {
				<-ctx.Done()
				c.Close()
			},
		}, configure)
		r := d.client(t, tlsDialer(d.dialRTSPS, clientTLS))
		r.send(describe)
		body := make(chan string, 1)
		browser := d.http2Client(t, clientTLS)
		go func() {
			res, err := browser.Get("https://edge/cam")
			if err != nil {
				body <- err.Error()
				return
			}
			defer res.Body.Close()
			b, _ := io.ReadAll(res.Body)
			body <- res.Proto + " " + string(b)
		}()
		synctest.Wait()
		d.stop()
		synctest.Wait()
		for _, dial := range []func() (net.Conn, error){d.dialRTSPS, d.dialHTTPS} {
			if _, err := dial(); err == nil {
				t.Error("a new viewer was accepted while draining")
			}
		}
		advanceClock(time.Second)
		close(release)
		if got := <-body; got != "HTTP/2.0 whole" {
			t.Errorf("read %q", got)
		}
		if got := r.readUntilClosed(); got != "" {
			t.Errorf("read %q", got)
		}
		<-d.done
		if d.rtsps.open.Load()+d.https.open.Load() != 0 {
			t.Errorf("connections are open after Run: %+v, %+v", d.rtsps.status(), d.https.status())
		}
	})
}

// The front works with only the TLS listeners enabled.
func TestOnlyTLS(t *testing.T) {
	t.Parallel()
	configure, clientTLS := tlsFixture(t)
	d := startFront(t, fakeHandler{}, configure, func(c *Config) { c.HTTP, c.RTSP = "", "" })
	if d.HTTPAddr() != nil || d.RTSPAddr() != nil || d.HTTPSAddr() == nil || d.RTSPSAddr() == nil {
		t.Errorf("addresses %v %v %v %v", d.HTTPAddr(), d.RTSPAddr(), d.HTTPSAddr(), d.RTSPSAddr())
	}
	c := d.client(t, tlsDialer(d.dialRTSPS, clientTLS))
	c.send(options)
	if res := c.readRTSP(); res.Code != 200 {
		t.Errorf("OPTIONS = %d", res.Code)
	}
}
