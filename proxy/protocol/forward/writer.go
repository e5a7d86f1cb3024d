package forward

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sys/tcp"
)

// A deadlineWriter is the http.ResponseWriter that a response is written to. It sets a deadline for each write, and
// flushes it immediately. It is not safe for concurrent use.
type deadlineWriter struct {
	http.ResponseWriter
	rc          *http.ResponseController
	timeout     time.Duration
	stats       StatsRecorder
	log         *zap.Logger
	panicked    error // of a flush; later writes fail with it
	multiplexed bool  // HTTP/2, where a deadline resets the stream even between writes
	wroteHeader bool  // a non-1xx header has been written
	isLastWrite bool  // net/http flushes it when the handler returns, together with the end of the body

	hasFinalDeadline bool // the last write has left its deadline for that flush
}

// Unwrap returns the underlying ResponseWriter, for http.ResponseController.
func (a *deadlineWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// WriteHeader implements http.ResponseWriter. It keeps net/http from sniffing a Content-Type if the origin sent none.
func (a *deadlineWriter) WriteHeader(code int) {
	if code == http.StatusContinue {
		return // net/http sends its own 100 when the transport starts reading the body
	}
	if code < http.StatusOK { // any other header is only buffered
		a.extendDeadline()
		defer a.clearDeadline()
	} else {
		a.wroteHeader = true
		if h := a.Header(); h["Content-Type"] == nil {
			h["Content-Type"] = nil
		}
	}
	if code >= http.StatusBadRequest {
		a.stats.Failed()
	}
	a.ResponseWriter.WriteHeader(code)
}

// Write implements io.Writer.
func (a *deadlineWriter) Write(b []byte) (int, error) {
	if a.panicked != nil {
		return 0, a.panicked
	}
	a.extendDeadline()
	if a.hasFinalDeadline = a.isLastWrite; !a.isLastWrite {
		defer a.clearDeadline()
	}
	n, err := a.ResponseWriter.Write(b)
	if n > 0 {
		a.stats.Sent(n)
	}
	if err == nil && !a.isLastWrite {
		_ = a.rc.Flush() // the next write reports the error
	}
	return n, err
}

// writePipe is like Write, for the bytes in p. The ResponseWriter must be an io.ReaderFrom.
func (a *deadlineWriter) writePipe(p *tcp.Pipe) error {
	a.extendDeadline()
	n, err := a.ResponseWriter.(io.ReaderFrom).ReadFrom(p)
	if n > 0 {
		a.stats.Sent(int(n))
	}
	if err == nil {
		_ = a.rc.Flush() // the next write reports the error
	}
	return err
}

// FlushError flushes with a deadline. http.ResponseController calls it.
func (a *deadlineWriter) FlushError() (err error) {
	// The header may be flushed from a timer goroutine, where net/http does not recover panics.
	defer proxy.Recover(a.log, proxy.ScopeHTTP, func(e error) { a.panicked, err = e, e })
	a.extendDeadline()
	defer a.clearDeadline()
	return a.rc.Flush()
}

// extendDeadline sets the deadline for the next write. It ignores errors, because an in-process ResponseWriter
// (proxy.Fetch) has neither deadlines nor a slow client.
func (a *deadlineWriter) extendDeadline() { _ = a.rc.SetWriteDeadline(time.Now().Add(a.timeout)) }

func (a *deadlineWriter) clearDeadline() {
	if a.multiplexed {
		_ = a.rc.SetWriteDeadline(time.Time{})
	}
}

// Hijack implements http.Hijacker, for protocol upgrades.
func (a *deadlineWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c, buf, err := a.rc.Hijack()
	if err != nil {
		return nil, nil, err
	}
	_ = c.SetWriteDeadline(time.Now().Add(a.timeout)) // for the 101 response; Hijack has cleared the deadlines
	// Take only the buffered bytes from net/http's reader, and read the rest from c. If that reader saw EOF, it would
	// cancel the request, which also stops the data going to the viewer.
	early := io.LimitReader(buf.Reader, int64(buf.Reader.Buffered()))
	return &upgradedConn{Conn: c, r: io.MultiReader(early, c), timeout: a.timeout, stats: a.stats, log: a.log}, buf, nil
}

// An upgradedConn is a viewer's connection after a protocol upgrade. Writes have a deadline; reads do not.
type upgradedConn struct {
	net.Conn
	r       io.Reader // starts with the bytes that the viewer sent before the 101
	timeout time.Duration
	stats   StatsRecorder
	log     *zap.Logger
}

func (t *upgradedConn) Read(b []byte) (int, error) { return t.r.Read(b) }

// Write implements net.Conn. It recovers panics itself, because it runs on a goroutine of ReverseProxy, where net/http
// does not.
func (t *upgradedConn) Write(b []byte) (n int, err error) {
	defer proxy.Recover(t.log, proxy.ScopeHTTP, func(e error) { err = e })
	if err := t.SetWriteDeadline(time.Now().Add(t.timeout)); err != nil {
		return 0, err
	}
	n, err = t.Conn.Write(b)
	if n > 0 {
		t.stats.Sent(n)
	}
	return n, err
}

// CloseWrite propagates the origin's half-close.
func (t *upgradedConn) CloseWrite() error { return tcp.CloseWrite(t.Conn) }
