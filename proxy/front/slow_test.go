package front

import (
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// pour writes until it cannot, each write within the given time, and says what
// stopped it.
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

// stuck sends a request and reads none of the answer; it returns why the
// handler's writing ended.
func writeToStalledClient(t *testing.T, timeout time.Duration, configure func(*Config), request func(d *testFront)) error {
	t.Helper()
	ended := make(chan error, 1)
	d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, _ *http.Request) {
		http.NewResponseController(w).Flush() //nolint:errcheck // the header may take longer than the rest
		ended <- writeForever(w, timeout)
	}}, configure)
	request(d)
	select {
	case err := <-ended:
		return err
	case <-time.After(proxytest.Timeout):
		t.Fatal("the handler still writes to a viewer who reads nothing")
		return nil
	}
}

// Handlers can give up on viewers who do not read, whatever they came in by.
func TestWriteDeadlineOfHandlers(t *testing.T) {
	t.Parallel()
	configure, clientTLS := tlsFixture(t)
	const timeout = 50 * time.Millisecond
	if err := writeToStalledClient(t, timeout, configure, func(d *testFront) { d.sendHTTP(t, get) }); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("HTTP/1.1: %v, want a timeout", err)
	}
	err := writeToStalledClient(t, timeout, configure, func(d *testFront) { d.client(t, tlsDialer(d.dialHTTPS, clientTLS)).send(get) })
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("HTTP/1.1 under TLS: %v, want a timeout", err)
	}
	// HTTP/2's own window is full long before the socket is.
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

// On HTTP/2 a viewer may open a large window and then let the socket fill up:
// no stream's deadline helps there, the connection has to end.
func TestStuckHTTP2Connection(t *testing.T) {
	configure, clientTLS := tlsFixture(t)
	clientTLS.NextProtos = []string{"h2"}
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error, 1)
		d := startFrontOnPipes(t, fakeHandler{http: func(w http.ResponseWriter, _ *http.Request) { ended <- writeForever(w, 100*testIdleTimeout) }}, configure)
		c := requestWithWindow(t, d, clientTLS, "\x7f\xff\xff\xff")
		io.CopyN(io.Discard, c, 1<<20) //nolint:errcheck // seen by how long it takes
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
		frame(settings, 0, 0, "\x00\x04"+window) + // a stream's window
		frame(windowUpdate, 0, 0, "\x7f\xff\x00\x00") + // the connection's has 65535 already
		frame(headers, endStream|endHeaders, 1, "\x82\x87\x84\x41\x04edge")) // GET https /, authority edge
	return c
}
