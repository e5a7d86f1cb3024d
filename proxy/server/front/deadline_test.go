package front

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// The timeouts that newTestFront configures.
const (
	testIdleTimeout      = 2 * time.Minute
	testFirstByteTimeout = 10 * time.Second
)

// timeUntilClosed returns how long the server takes to close c.
func timeUntilClosed(c *client) time.Duration {
	start := time.Now()
	c.readUntilClosed()
	return time.Since(start)
}

func TestFirstByteTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{})
		f := func(dial func() (net.Conn, error), want time.Duration) {
			t.Helper()
			if got := timeUntilClosed(d.client(t, dial)); got != want {
				t.Errorf("closed after %v, want %v", got, want)
			}
		}
		f(d.dialRTSP, testFirstByteTimeout)
		f(d.dialHTTP, testFirstByteTimeout)
	})
}

func TestFirstByteTimeoutOnSockets(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{}, func(c *Config) { c.RequestTimeout = 20 * time.Millisecond })
	d.client(t, d.dialRTSP).readUntilClosed()
	d.client(t, d.dialHTTP).readUntilClosed()
}

// Sending a request byte by byte does not extend its deadline.
func TestSlowLoris(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{})
		f := func(dial func() (net.Conn, error), request string) {
			t.Helper()
			c := d.client(t, dial)
			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() { writeSlowly(c, request) })
			if got := timeUntilClosed(c); got != testFirstByteTimeout {
				t.Errorf("%.10q: closed after %v, want %v", request, got, testFirstByteTimeout)
			}
		}
		f(d.dialRTSP, describe)
		f(d.dialHTTP, get)
	})
}

// writeSlowly writes one byte per second until s ends or a write fails.
func writeSlowly(w io.Writer, s string) {
	for i := range s {
		if _, err := io.WriteString(w, s[i:i+1]); err != nil {
			return
		}
		advanceClock(time.Second)
	}
}

// Load balancers keep their health-check connections open.
func TestOptionsKeepsTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{})
		c := d.client(t, d.dialRTSP)
		for range 5 {
			c.send(options)
			c.readRTSP()
			advanceClock(testIdleTimeout - time.Second)
		}
		if got := timeUntilClosed(c); got < time.Second || got > testIdleTimeout {
			t.Errorf("closed %v after the idle time began to run out, want at most %v", got, testIdleTimeout)
		}
	})
}

func TestHTTPIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{http: serveOK})
		c := d.sendHTTP(t, get)
		c.readHTTP()
		if got := timeUntilClosed(c); got != testIdleTimeout {
			t.Errorf("closed after %v, want %v", got, testIdleTimeout)
		}
	})
}

// timeUntilReadTimeout calls use with both ends of an RTSP connection, and returns how long after that the handler's
// Read times out.
func timeUntilReadTimeout(t *testing.T, use func(c *proxy.RTSPConn, viewer *client)) (waited time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		conns, release := make(chan *proxy.RTSPConn), make(chan struct{})
		d := startFrontOnPipes(t, fakeHandler{rtsp: func(_ context.Context, c *proxy.RTSPConn) {
			io.ReadFull(c, make([]byte, len(describe))) //nolint:errcheck // replayed by the front
			conns <- c
			<-release
		}})
		defer close(release)
		viewer := d.sendRTSP(t, describe)
		c := <-conns
		read := make(chan error, 1)
		go func() { read <- drainReads(c) }()
		use(c, viewer)
		start := time.Now()
		if err := <-read; !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Read: %v, want a timeout", err)
		}
		waited = time.Since(start)
	})
	return waited
}

func drainReads(r io.Reader) error {
	for b := make([]byte, 100); ; {
		if _, err := r.Read(b); err != nil {
			return err
		}
	}
}

func TestRTSPIdleTimeout(t *testing.T) {
	f := func(what string, use func(*proxy.RTSPConn, *client)) {
		t.Helper()
		if got := timeUntilReadTimeout(t, use); got < testIdleTimeout || got > 2*testIdleTimeout {
			t.Errorf("%s: Read waited for %v after the last byte, want %v to %v", what, got, testIdleTimeout,
				2*testIdleTimeout)
		}
	}
	often := func(do func(c *proxy.RTSPConn, v *client)) func(*proxy.RTSPConn, *client) {
		return func(c *proxy.RTSPConn, v *client) {
			for range 20 {
				advanceClock(testIdleTimeout * 3 / 4)
				do(c, v)
			}
		}
	}
	f("nothing moves", func(*proxy.RTSPConn, *client) {})
	f("the viewer sends", often(func(_ *proxy.RTSPConn, v *client) { v.send("x") }))
	f("sent past the connection", often(func(c *proxy.RTSPConn, _ *client) { c.Sent(1) }))
	f("the handler writes", often(func(c *proxy.RTSPConn, v *client) {
		go io.WriteString(c, "x") //nolint:errcheck // read by the client
		v.br.ReadByte()           //nolint:errcheck // written by the handler
	}))
}

// The earlier of the handler's read deadline and the idle timeout applies.
func TestReadDeadline(t *testing.T) {
	f := func(what string, want time.Duration, use func(*proxy.RTSPConn, *client)) {
		t.Helper()
		if got := timeUntilReadTimeout(t, use); got != want {
			t.Errorf("%s: Read waited for %v, want %v", what, got, want)
		}
	}
	in := func(d time.Duration) func(*proxy.RTSPConn, *client) {
		return func(c *proxy.RTSPConn, _ *client) { c.SetReadDeadline(time.Now().Add(d)) } //nolint:errcheck
	}
	f("sooner than idle", time.Second, in(time.Second))
	f("later than idle", testIdleTimeout, in(10*testIdleTimeout))
	f("in the past", 0, in(-time.Second))
	f("the epoch", 0, func(c *proxy.RTSPConn, _ *client) { c.SetReadDeadline(time.Unix(0, 0)) }) //nolint:errcheck
	f("both ways", time.Second, func(c *proxy.RTSPConn, _ *client) {
		c.SetDeadline(time.Now().Add(time.Second)) //nolint:errcheck
	})
	f("lifted", testIdleTimeout, func(c *proxy.RTSPConn, _ *client) {
		in(time.Second)(c, nil)
		c.SetReadDeadline(time.Time{}) //nolint:errcheck
	})
	f("in spite of what moves", 0, func(c *proxy.RTSPConn, _ *client) {
		in(testIdleTimeout*3/2)(c, nil)
		advanceClock(testIdleTimeout / 2)
		c.Sent(1)
		advanceClock(testIdleTimeout)
	})
}

// SetReadDeadline interrupts a Read at any point, because handlers use it to stop their readers.
func TestSetReadDeadlineRacesWithRead(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()
	m := &racingConn{Conn: far, entered: make(chan struct{}), passed: make(chan struct{})}
	c := &rtspConn{Conn: m, socket: &conn{Conn: m, l: &listener{}}, idleTimeout: proxytest.Timeout}
	start, read := time.Now(), make(chan error)
	go func() { read <- drainReads(c) }()
	<-m.entered                   // Read is about to set the idle deadline
	c.SetReadDeadline(time.Now()) //nolint:errcheck
	close(m.passed)
	<-read
	if d := time.Since(start); d >= proxytest.Timeout {
		t.Errorf("Read noticed its deadline after %v", d)
	}
}

// A racingConn delays its first SetReadDeadline until a second one has finished, or for 50 ms if a lock prevents that.
type racingConn struct {
	net.Conn
	once            sync.Once
	entered, passed chan struct{}
}

func (m *racingConn) SetReadDeadline(t time.Time) error {
	m.once.Do(func() {
		close(m.entered)
		sleepUnless(50*time.Millisecond, m.passed)
	})
	return m.Conn.SetReadDeadline(t)
}

// The deadline of the front's own responses does not affect the handler's writes.
func TestWriteDeadlineIsClearedForHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wrote := make(chan error, 1)
		d := startFrontOnPipes(t, fakeHandler{rtsp: func(_ context.Context, c *proxy.RTSPConn) {
			advanceClock(2 * testFirstByteTimeout)
			_, err := io.WriteString(c, "late")
			wrote <- err
		}})
		c := d.sendRTSP(t, options)
		c.readRTSP()
		c.send(describe)
		if got := c.readUntilClosed(); got != "late" {
			t.Errorf("read %q, want late", got)
		}
		if err := <-wrote; err != nil {
			t.Error(err)
		}
	})
}

func TestUnreadResponseTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{})
		d.sendRTSP(t, options)
		advanceClock(testFirstByteTimeout)
		synctest.Wait()
		if n := d.rtsp.open.Load(); n != 0 {
			t.Errorf("%d connections open", n)
		}
	})
}
