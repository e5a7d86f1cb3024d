package front

import (
	"context"
	"net/http"
	"sync"
	"time"

	"weir/proxy"
)

// An abortableRequest lets admission control abort an HTTP request or an RTSP connection that a handler is serving.
type abortableRequest struct {
	cancel context.CancelFunc
	socket *conn         // set only for HTTP/1
	guard  responseGuard // of an HTTP request; it is here to save an allocation

	mu    sync.Mutex
	w     http.ResponseWriter // nil for RTSP, and after the handler has returned
	ended bool
}

var _ proxy.Stopper = (*abortableRequest)(nil)

// End implements [proxy.Stopper]. It also expires the write deadline, because a blocked write ignores the context.
func (r *abortableRequest) End() {
	r.cancel()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.w != nil {
		r.ended = true
		r.socket.setResetOnClose(true)
		_ = http.NewResponseController(r.w).SetWriteDeadline(time.Unix(1, 0)) // in-process writers have no deadlines
	}
}

// finish drops the reference to the ResponseWriter once the handler has returned, so that End can no longer use it. It
// reports whether End aborted the response.
func (r *abortableRequest) finish() (ended bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.w = nil
	return r.ended
}

// closeOnPanic closes an HTTP/1 connection whose handler panics, because net/http does not close one that was
// hijacked. It must be deferred.
func (r *abortableRequest) closeOnPanic() {
	if v := recover(); v != nil {
		if v != http.ErrAbortHandler && r.socket != nil {
			r.socket.Close()
		}
		panic(v)
	}
}

// http1Conn returns the connection of an HTTP/1 request, or nil for HTTP/2.
func http1Conn(r *http.Request) *conn {
	switch c := r.Context().Value(connContextKey{}).(type) {
	case *fastPathConn:
		return c.conn
	case *conn:
		return c
	}
	return nil
}

// setResetOnClose sets whether Close resets the connection. A reset is an error for the client, and discards unsent
// data. The kernel may hold megabytes, a minute of playback for a slow viewer.
func (c *conn) setResetOnClose(resets bool) {
	if c == nil || c.tcp == nil {
		return
	}
	linger := -1
	if resets {
		linger = 0
	}
	c.resets.Store(resets)
	c.tcp.SetLinger(linger) //nolint:errcheck // fails only after Close
}
