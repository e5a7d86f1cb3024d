package front

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// startSecureFront runs a front in a synctest bubble, whose dialHTTP connects over TLS.
func startSecureFront(t *testing.T, h proxy.Handler) *testFront {
	enableTLS, clientTLS := tlsFixture(t)
	d := startFrontOnPipes(t, fakeHandler{}, enableTLS, withHandler(h))
	d.dialHTTP = tlsDialer(d.dialHTTPS, clientTLS)
	return d
}

func TestFastPathOverTLSMatchesNetHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &echoHandler{size: 3 * batchSize}
		withHits, without := startSecureFront(t, e), startSecureFront(t, nonHitter{e})
		f := func(hits int64, chunks ...string) {
			t.Helper()
			e.hits.Store(0)
			fast, slow := withHits.exchange(t, chunks...), without.exchange(t, chunks...)
			if fast != slow || !strings.Contains(fast, "Secure:true") || e.hits.Load() != hits {
				t.Errorf("%q: %d hits, want %d\nfast: %.600q\nslow: %.600q", chunks, e.hits.Load(), hits, fast, slow)
			}
		}
		f(2, get, get, httpRequest("HEAD /a"))
		f(4, get, get+get, httpRequest("GET /miss"), httpRequest("GET /a", "Range: bytes=0-"), get)
		f(1, get, get[:9], get[9:], get)
		f(0, get, httpRequest("POST /a", "Content-Length: 33"), get, get)
		f(0, get, httpRequest("GET /hijack"), get)
	})
}

// Over TLS, a response in progress is drained, and a client that stops reading is disconnected.
func TestFastPathOverTLSDrainsAndTimesOut(t *testing.T) {
	f := func(pause time.Duration, wantComplete bool, want time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			e := &echoHandler{size: 3 * batchSize}
			d := startSecureFront(t, e)
			c := d.sendHTTP(t, get)
			c.readHTTP()
			synctest.Wait()
			c.send(get)
			synctest.Wait()
			start := time.Now()
			d.stop()
			sleepUnless(pause, d.done)
			b, _ := io.ReadAll(c)
			<-d.done
			if took := time.Since(start); len(b) > e.size != wantComplete || took != want || e.hits.Load() != 1 {
				t.Errorf("pause of %v: read %d bytes of %d hits; Run took %v", pause, len(b), e.hits.Load(), took)
			}
		})
	}
	f(20*time.Second, true, 20*time.Second)
	f(time.Hour, false, stallTimeout)
}

// A client that keeps reading gets a large hit over TLS, however many timeouts that takes.
func TestFastPathOverTLSServesSlowClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &echoHandler{size: 16 * batchSize}
		c := startSecureFront(t, e).sendHTTP(t, get)
		c.readHTTP()
		synctest.Wait()
		c.send(get)
		res, err := http.ReadResponse(c.br, nil)
		proxytest.Must(t, err)
		for i := range e.size / batchSize {
			advanceClock(stallTimeout / 6)
			if _, err := io.CopyN(io.Discard, res.Body, batchSize); err != nil || e.hits.Load() != 1 {
				t.Fatalf("after %d batches of %d hits: %v", i, e.hits.Load(), err)
			}
		}
		c.Conn.(*tls.Conn).NetConn().Close()
	})
}

// Shutdown does not wait for a stalled client to accept the close_notify alert.
func TestShutdownClosesStalledTLSConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startSecureFront(t, &echoHandler{size: 1000})
		d.sendHTTP(t, get)
		synctest.Wait()
		start := time.Now()
		d.SetDrainTimeout(time.Second)
		d.stop()
		if <-d.done; time.Since(start) != time.Second {
			t.Errorf("Run took %v", time.Since(start))
		}
	})
}

// A pending hit, such as an LL-HLS part, is sent over TLS as soon as it is ready.
func TestFastPathOverTLSWaitsForHit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &delayedHitter{delay: time.Second}
		c := startSecureFront(t, e).sendHTTP(t, get)
		c.readHTTP()
		synctest.Wait()
		start := time.Now()
		c.send(get)
		if c.readHTTP(); e.hits.Load() != 1 || time.Since(start) != e.delay {
			t.Errorf("%d hits after %v", e.hits.Load(), time.Since(start))
		}
		c.Conn.(*tls.Conn).NetConn().Close()
	})
}

// A handshake neither delays shutdown, nor is it cut off by an upgrade.
func TestPendingHandshake(t *testing.T) {
	enableTLS, clientTLS := tlsFixture(t)
	for _, isUpgrade := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d := startFrontOnPipes(t, fakeHandler{http: serveOK}, enableTLS)
			c := d.client(t, tlsDialer(d.dialHTTPS, clientTLS))
			synctest.Wait()
			if isUpgrade {
				d.HandOver()
			}
			d.stop()
			advanceClock(time.Second)
			if isUpgrade {
				c.send(get)
				c.readHTTP()
				c.readUntilClosed()
			} else if !isClosed(d.done) {
				t.Error("Run waits for the handshake")
			}
		})
	}
}

func isClosed(done <-chan struct{}) bool { return !sleepUnless(time.Nanosecond, done) }

// A writeCountingListener counts the writes to its connections.
type writeCountingListener struct {
	net.Listener
	writes *atomic.Int64
}

func (l writeCountingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return writeCountingConn{c, l.writes}, err
}

type writeCountingConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c writeCountingConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

// Responses take few writes, and never wait for more records unless flow control holds those back.
func TestTLSRecordsAreBatched(t *testing.T) {
	enableTLS, clientTLS := tlsFixture(t)
	f := func(protocol string, size, window int, maxWrites int64, waits bool) {
		synctest.Test(t, func(t *testing.T) {
			var writes atomic.Int64
			d := newTestFront(t, fakeHandler{}, enableTLS, withHandler(&echoHandler{size: size}))
			d.rtsp.Close()
			d.rtsps.Close()
			d.http.Close()
			d.dialHTTPS = pipeDialer(d.https)
			d.https.Listener = writeCountingListener{d.https.Listener, &writes}
			d.start(t)
			browser := d.http2Client(t, clientTLS)
			tr := browser.Transport.(*http.Transport)
			tr.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: window}
			tr.ForceAttemptHTTP2 = protocol == "HTTP/2.0"
			for i := range 2 {
				synctest.Wait()
				writes.Store(0)
				start := time.Now()
				res, err := browser.Get("https://edge/a")
				proxytest.Must(t, err)
				n, err := io.Copy(io.Discard, res.Body)
				if err != nil || n != int64(size) || res.Proto != protocol {
					t.Fatalf("%s: read %d of %d bytes: %v", res.Proto, n, size, err)
				}
				if took := time.Since(start); i > 0 && (writes.Load() > maxWrites || took > 0 != waits) {
					t.Errorf("%s, %d bytes: %d writes in %v, want at most %d", protocol, size, writes.Load(), took,
						maxWrites)
				}
			}
		})
	}
	f("HTTP/1.1", 2000, 0, 1, false)
	f("HTTP/1.1", 200_000, 0, 4, false)
	f("HTTP/2.0", 2000, 0, 1, false)
	f("HTTP/2.0", 40_000, 0, 1, false)
	f("HTTP/2.0", 200_000, 0, 4, false)
	f("HTTP/2.0", 200_000, 20_000, 40, http2ServerOf(t) == goHTTP2Server) // package h2 knows the window
}

// The fast path reports the client's certificate to admission control.
func TestFastPathSeesClientCertificate(t *testing.T) {
	cert, key := writeKeyPair(t, t.TempDir(), "ann", notAfter)
	ann, err := tls.LoadX509KeyPair(cert, key)
	proxytest.Must(t, err)
	enableTLS, clientTLS := tlsFixture(t)
	clientTLS.Certificates = []tls.Certificate{ann}
	synctest.Test(t, func(t *testing.T) {
		e := &echoHandler{}
		d := startFrontOnPipes(t, fakeHandler{}, enableTLS, withHandler(e), func(c *Config) { c.ClientCA = cert })
		d.dialHTTP = tlsDialer(d.dialHTTPS, clientTLS)
		if got := d.exchange(t, get, get); strings.Count(got, "Certificate:ann") != 2 || e.hits.Load() != 1 {
			t.Errorf("%d hits: %q", e.hits.Load(), got)
		}
	})
}
