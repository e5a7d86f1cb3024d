package front

import (
	"context"
	"net/http"
	"sync"
	"time"

	"weir/proxy"
)

// A served is a connection of RTSP, or a request over HTTP, that a handler has.
type activeRequest struct {
	cancel context.CancelFunc
	socket *conn // of HTTP/1, where an answer ends with its connection; nil for others

	mu    sync.Mutex
	w     http.ResponseWriter // nil over RTSP, and once the handler has returned
	ended bool
}

var _ proxy.Stopper = (*activeRequest)(nil)

// End implements proxy.Served. A write that waits for a slow viewer heeds no context, so that its time
// is over as well.
func (s *activeRequest) End() {
	s.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.w != nil {
		s.ended = true
		s.socket.resetOnClose()
		_ = http.NewResponseController(s.w).SetWriteDeadline(time.Unix(1, 0)) // not supported in process
	}
}

// over is told when the handler has returned: net/http takes the writer back. It reports whether the
// answer was broken off.
func (s *activeRequest) finish() (ended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.w = nil
	return s.ended
}

// closeOnPanic closes an HTTP/1 connection whose handler panics, because net/http does not close one that was
// hijacked. It must be deferred.
func (s *activeRequest) closeOnPanic() {
	if v := recover(); v != nil {
		if v != http.ErrAbortHandler && s.socket != nil {
			s.socket.Close()
		}
		panic(v)
	}
}

// socketOf is the connection of a request that has it alone.
func http1Conn(r *http.Request) *conn {
	if r.ProtoMajor > 1 {
		return nil
	}
	switch c := r.Context().Value(connKey{}).(type) {
	case *fastConn:
		return c.conn
	case *conn:
		return c
	}
	return nil
}

// forgetUnsent has Close drop what the viewer has not taken yet: the kernel holds megabytes, which last a
// slow viewer for a minute.
func (c *conn) resetOnClose() {
	if c != nil && c.tcp != nil {
		c.tcp.SetLinger(0) //nolint:errcheck // it is closed anyway
	}
}
