package front

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// Handlers that set no write deadline serve a slow client for as long as it reads, and are released when it stops.
func TestDefaultWriteTimeout(t *testing.T) {
	enableTLS, clientTLS := tlsFixture(t)
	body := make([]byte, 16<<20)
	f := func(name string, request func(t *testing.T, d *testFront) io.Reader) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ended := make(chan error, 1)
				write := func(w io.Writer) {
					advanceClock(3 * testIdleTimeout) // time without a write does not count
					_, err := w.Write(body)
					ended <- err
				}
				d := startFrontOnPipes(t, fakeHandler{
					rtsp: func(_ context.Context, c *proxy.RTSPConn) { write(c) },
					http: func(w http.ResponseWriter, r *http.Request) {
						ctl := http.NewResponseController(w)
						switch r.URL.Path {
						case "/hijack":
							c, _, _ := ctl.Hijack()
							defer c.Close()
							write(c)
						case "/copy":
							_, err := io.Copy(w, io.LimitReader(strings.NewReader(string(body)), 1<<40))
							ended <- err
						case "/cleared":
							_ = ctl.SetWriteDeadline(time.Now().Add(time.Second))
							_ = ctl.SetWriteDeadline(time.Time{})
							fallthrough
						default:
							write(w)
						}
					},
				}, enableTLS)
				r := request(t, d)
				for range 10 {
					if _, err := io.CopyN(io.Discard, r, 2*http2Chunk); err != nil || len(ended) > 0 {
						t.Fatalf("a client that still reads was disconnected: %v", err)
					}
					advanceClock(testIdleTimeout / 2)
				}
				select {
				case err := <-ended:
					if err == nil {
						t.Error("the write succeeded")
					}
				case <-time.After(2 * testIdleTimeout):
					t.Error("the handler still writes to a client that has stopped reading")
				}
			})
		})
	}
	overTLS := func(t *testing.T, d *testFront, dial func() (net.Conn, error), request string) io.Reader {
		c := d.client(t, tlsDialer(dial, clientTLS))
		c.send(request)
		t.Cleanup(func() { c.Conn.(*tls.Conn).NetConn().Close() })
		return c
	}
	overHTTP2 := func(t *testing.T, d *testFront, path string) io.Reader {
		browser := d.http2Client(t, clientTLS)
		browser.Timeout = 0
		res, err := browser.Get("https://edge" + path)
		proxytest.Must(t, err)
		t.Cleanup(func() { res.Body.Close() })
		return res.Body
	}
	for _, path := range []string{"/write", "/cleared", "/copy", "/hijack"} {
		f("http"+path, func(t *testing.T, d *testFront) io.Reader { return d.sendHTTP(t, httpRequest("GET "+path)) })
		f("https"+path, func(t *testing.T, d *testFront) io.Reader {
			return overTLS(t, d, d.dialHTTPS, httpRequest("GET "+path))
		})
		if path != "/hijack" {
			f("h2"+path, func(t *testing.T, d *testFront) io.Reader { return overHTTP2(t, d, path) })
		}
	}
	f("rtsp", func(t *testing.T, d *testFront) io.Reader { return d.sendRTSP(t, describe) })
	f("rtsps", func(t *testing.T, d *testFront) io.Reader { return overTLS(t, d, d.dialRTSPS, describe) })
	f("tunnel", func(t *testing.T, d *testFront) io.Reader { return openTunnel(t, d) })
}

// openTunnel sends a DESCRIBE through an HTTP tunnel, and returns the connection of the GET.
func openTunnel(t *testing.T, d *testFront) *client {
	c := d.sendHTTP(t, tunnelGet)
	_, err := http.ReadResponse(c.br, nil)
	proxytest.Must(t, err)
	d.sendHTTP(t, tunnelPost+toBase64(describe))
	return c
}

// net/http flushes a short HTTP/2 response after the handler has returned. With a flow-control window of zero, that
// write would hold the stream, and so the connection, forever.
func TestHTTP2FinalFlushTimesOut(t *testing.T) {
	enableTLS, clientTLS := tlsFixture(t)
	clientTLS.NextProtos = []string{"h2"}
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{http: http.NotFound}, enableTLS)
		c := requestWithWindow(t, d, clientTLS, "\x00\x00\x00\x00")
		c.SetReadDeadline(time.Now().Add(3 * testIdleTimeout)) //nolint:errcheck // the read reports it
		c.readUntilClosed()
	})
}

func TestDefaultWriteTimeoutWithSendfile(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "video.mp4")
	proxytest.Must(t, os.WriteFile(name, nil, 0o600))
	proxytest.Must(t, os.Truncate(name, 1<<30))
	ended := make(chan struct{})
	d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
		defer close(ended)
		http.ServeFile(w, r, name)
	}}, func(c *Config) { c.IdleTimeout = 100 * time.Millisecond })
	d.sendHTTP(t, get)
	if sleepUnless(proxytest.Timeout, ended) {
		t.Error("the handler still writes to a client that reads nothing")
	}
}

// The default deadline must not outlive its write, because handlers also write to the socket directly.
func TestDefaultWriteTimeoutIsCleared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		go io.Copy(io.Discard, far) //nolint:errcheck // ends when near is closed
		c := &conn{Conn: near, l: &listener{idleTimeout: testIdleTimeout}}
		_, err := io.WriteString(c, "first")
		proxytest.Must(t, err)
		advanceClock(2 * testIdleTimeout)
		_, err = io.WriteString(near, "direct")
		proxytest.Must(t, err)
	})
}

// writeForever writes with the given timeout per write, and returns the first error.
func writeForever(w http.ResponseWriter, timeout time.Duration) error {
	ctl := http.NewResponseController(w)
	for b := make([]byte, 64<<10); ; {
		if err := ctl.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
			return err
		}
		if _, err := w.Write(b); err != nil {
			return err
		}
		if err := ctl.Flush(); err != nil {
			return err
		}
	}
}

// writeToStalledClient serves a client that reads nothing, and returns the handler's write error.
func writeToStalledClient(
	t *testing.T, timeout time.Duration, configure func(*Config), request func(d *testFront),
) error {
	t.Helper()
	ended := make(chan error, 1)
	d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, _ *http.Request) {
		http.NewResponseController(w).Flush() //nolint:errcheck // the header may take longer than the timeout
		ended <- writeForever(w, timeout)
	}}, configure)
	request(d)
	select {
	case err := <-ended:
		return err
	case <-time.After(proxytest.Timeout):
		t.Fatal("the handler still writes to a client that reads nothing")
		return nil
	}
}

// A handler's write deadline works on every version of HTTP.
func TestWriteDeadlineOfHandlers(t *testing.T) {
	t.Parallel()
	configure, clientTLS := tlsFixture(t)
	const timeout = 50 * time.Millisecond
	if err := writeToStalledClient(t, timeout, configure, func(d *testFront) { d.sendHTTP(t, get) }); !errors.Is(err,
		os.ErrDeadlineExceeded) {
		t.Errorf("HTTP/1.1: %v, want a timeout", err)
	}
	err := writeToStalledClient(t, timeout, configure, func(d *testFront) {
		d.client(t, tlsDialer(d.dialHTTPS, clientTLS)).send(get)
	})
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("HTTP/1.1 under TLS: %v, want a timeout", err)
	}
	// The HTTP/2 flow-control window fills long before the socket does.
	err = writeToStalledClient(t, timeout, configure, func(d *testFront) {
		res, err := d.http2Client(t, clientTLS).Get("https://edge/cam")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { res.Body.Close() })
	})
	if err == nil {
		t.Error("HTTP/2: no error")
	}
}

// An HTTP/2 client can open a large window and let the socket fill up. No stream deadline helps then, so the connection
// must be closed.
func TestStuckHTTP2Connection(t *testing.T) {
	configure, clientTLS := tlsFixture(t)
	clientTLS.NextProtos = []string{"h2"}
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error, 1)
		d := startFrontOnPipes(t,
			fakeHandler{http: func(w http.ResponseWriter, _ *http.Request) {
				ended <- writeForever(w, 100*testIdleTimeout)
			}}, configure)
		c := requestWithWindow(t, d, clientTLS, "\x7f\xff\xff\xff")
		io.CopyN(io.Discard, c, 1<<20) //nolint:errcheck // the timing is checked
		start := time.Now()
		if err := <-ended; err == nil {
			t.Error("no error")
		}
		if took := time.Since(start); took < testIdleTimeout || took > 2*testIdleTimeout {
			t.Errorf("ended after %v, want about %v", took, testIdleTimeout)
		}
	})
}

// requestWithWindow sends an HTTP/2 request with the given flow-control window for streams (4 bytes, big-endian) and
// the largest one for the connection. The caller reads the response (RFC 9113 §4.1, §6).
func requestWithWindow(t *testing.T, d *testFront, clientTLS *tls.Config, window string) *client {
	frame := func(kind, flags, stream byte, payload string) string {
		return string([]byte{0, 0, byte(len(payload)), kind, flags, 0, 0, 0, stream}) + payload
	}
	const settings, headers, windowUpdate = 4, 1, 8
	const endStream, endHeaders = 1, 4
	c := d.client(t, tlsDialer(d.dialHTTPS, clientTLS))
	c.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" +
		frame(settings, 0, 0, "\x00\x04"+window) + // SETTINGS_INITIAL_WINDOW_SIZE
		frame(windowUpdate, 0, 0, "\x7f\xff\x00\x00") + // added to the initial 65535
		frame(headers, endStream|endHeaders, 1, "\x82\x87\x84\x41\x04edge")) // GET https /, authority edge
	return c
}
