package forward

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// An answer is what ReverseProxy writes to. Each write has a deadline of its own
// and leaves at once. It is used by one goroutine at a time.
type deadlineWriter struct {
	http.ResponseWriter
	rc          *http.ResponseController
	timeout     time.Duration
	stats       StatsRecorder
	log         *zap.Logger
	panicked    error // of a flush; later writes fail with it
	multiplexed bool  // HTTP/2: a deadline ends the stream even between writes
	wroteHeader bool  // the final header is there
}

// Unwrap is for http.ResponseController.
func (a *deadlineWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// WriteHeader implements http.ResponseWriter. An origin that gave no type is
// not corrected: net/http would guess one.
func (a *deadlineWriter) WriteHeader(code int) {
	if code == http.StatusContinue {
		return // net/http says it when the body is read, and that waits for the origin's
	}
	a.extendDeadline()
	defer a.clearDeadline()
	if code >= http.StatusOK {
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
	defer a.clearDeadline()
	n, err := a.ResponseWriter.Write(b)
	if n > 0 {
		a.stats.Sent(n)
	}
	if err == nil {
		_ = a.rc.Flush() // what went wrong is said by the next write
	}
	return n, err
}

// FlushError implements what http.ResponseController looks for.
func (a *deadlineWriter) FlushError() (err error) {
	// ReverseProxy also flushes from a timer, where net/http does not recover.
	defer proxy.Recover(a.log, proxy.ScopeHTTP, func(e error) { a.panicked, err = e, e })
	a.extendDeadline()
	defer a.clearDeadline()
	return a.rc.Flush()
}

// arm and disarm: a ResponseWriter without deadlines, as proxy.Fetch has, has no
// slow viewer either. Over HTTP/1 net/http's last bytes need the deadline, too.
func (a *deadlineWriter) extendDeadline() { _ = a.rc.SetWriteDeadline(time.Now().Add(a.timeout)) }

func (a *deadlineWriter) clearDeadline() {
	if a.multiplexed {
		_ = a.rc.SetWriteDeadline(time.Time{})
	}
}

// Hijack implements http.Hijacker, for upgrades.
func (a *deadlineWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c, buf, err := a.rc.Hijack()
	if err != nil {
		return nil, nil, err
	}
	_ = c.SetWriteDeadline(time.Now().Add(a.timeout)) // for the 101 response; Hijack has cleared the deadlines
	// Only what is there already: at the end of what the viewer says, net/http's
	// reader would cancel the request, and with it the other half.
	early := io.LimitReader(buf.Reader, int64(buf.Reader.Buffered()))
	return &upgradedConn{Conn: c, r: io.MultiReader(early, c), timeout: a.timeout, stats: a.stats, log: a.log}, buf, nil
}

// A tunnel is a viewer's connection after an upgrade. It may be silent for ever,
// but takes what it is sent.
type upgradedConn struct {
	net.Conn
	r       io.Reader // has what the viewer sent too early
	timeout time.Duration
	stats   StatsRecorder
	log     *zap.Logger
}

func (t *upgradedConn) Read(b []byte) (int, error) { return t.r.Read(b) }

// Write runs on a goroutine of ReverseProxy, where net/http does not recover.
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

// CloseWrite passes on that the origin has said its last.
func (t *upgradedConn) CloseWrite() error {
	if c, ok := t.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return http.ErrNotSupported
}
