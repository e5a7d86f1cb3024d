//go:build e2e

package front

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// On a real socket, the kernel's buffers hide a slow client's progress from the writer.
func TestFastPathStallTimeoutOnSockets(t *testing.T) {
	t.Parallel()
	proxytest.RetryWithLongerLimit(t, 150*time.Millisecond, func(limit time.Duration) error {
		const size, chunk = 16 << 20, 64 << 10
		var hits, sent atomic.Int64
		video := make([]byte, size)
		hit := func(p *proxy.FastRequest) *proxy.FastResponse {
			hits.Add(1)
			h := &proxy.FastResponse{
				Header: fmt.Appendf(nil, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", size),
				Done:   func(n int64) { sent.Add(n) },
			}
			if !p.Head {
				h.Body = net.Buffers{video}
			}
			return h
		}
		p := newPacer(limit / 15)
		d := startFront(t, fakeHandler{}, withHandler(hitterFunc{fakeHandler{t: t, http: serveOK}, hit}),
			func(c *Config) { c.IdleTimeout = limit })
		c := d.client(t, d.dialHTTP)
		c.Conn.(*net.TCPConn).SetReadBuffer(chunk) //nolint:errcheck // only shortens the test
		for ; hits.Load() == 0; p.sleep() {        // net/http may have read ahead and served it
			if _, err := io.WriteString(c, httpRequest("HEAD /a")); err != nil {
				return err
			}
			if _, err := http.ReadResponse(c.br, &http.Request{Method: http.MethodHead}); err != nil {
				return err
			}
		}
		if _, err := io.WriteString(c, get); err != nil {
			return err
		}
		for range 50 { // more than three timeouts
			p.sleep()
			if _, err := io.CopyN(io.Discard, c.br, chunk); err != nil {
				return p.disconnected(t, limit, err)
			}
		}
		proxytest.WaitFor(t, "disconnected", func() bool { return d.http.open.Load() == 0 })
		if n := sent.Load(); n < 50*chunk || n >= size {
			t.Errorf("%d bytes sent", n)
		}
		return nil
	})
}

// A pacer paces a slow reader on a real socket, and measures how far the machine has made it fall behind.
type pacer struct {
	interval time.Duration
	due      time.Time
}

func newPacer(interval time.Duration) *pacer { return &pacer{interval, time.Now()} }

func (p *pacer) sleep() {
	time.Sleep(p.interval)
	p.due = p.due.Add(p.interval)
}

// disconnected fails the test if the reader has kept its pace. Otherwise the server was right to disconnect it, and
// the result asks for another attempt.
func (p *pacer) disconnected(t *testing.T, timeout time.Duration, cause error) error {
	t.Helper()
	behind := time.Since(p.due)
	if behind < timeout/5 {
		t.Fatalf("a client that read steadily was disconnected: %v", cause)
	}
	return fmt.Errorf("the client fell %v behind: %w", behind, cause)
}
