package h2

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"golang.org/x/net/http2"
)

var errStreamClosed = errors.New("http2: stream closed")

// A Stream is one request and its response. Unexported methods that do not lock c.mu themselves need it held.
type Stream struct {
	// Request belongs to the handler.
	Request Request

	c      *conn
	id     uint32
	ctx    context.Context
	cancel context.CancelFunc
	body   *body // nil without one

	isHolding bool // its last records wait in the SendQueue; belongs to the handler

	// These are guarded by c.mu.
	changed       sync.Cond // signals a turn, a part of the body, a deadline, or err
	err           error     // why the stream is closed
	windowOffset  int64     // the send window, less the initial one
	sent          int64     // bytes of the response's body
	writeDeadline time.Time
	needsWindow   bool // what it waits to write begins with DATA
	hasTurn       bool
	hasSentHeader bool
}

func newStream(c *conn, id uint32, r Request) *Stream {
	s := &Stream{Request: r, c: c, id: id}
	s.ctx, s.cancel = context.WithCancel(c.ctx)
	s.changed.L = &c.mu
	return s
}

// Context returns a context that is canceled when the stream is closed.
func (s *Stream) Context() context.Context { return s.ctx }

// HasBody reports whether the request may have a body.
func (s *Stream) HasBody() bool { return s.body != nil }

// End resets the stream. Its writes then fail with [net.ErrClosed], also one that waits. Any goroutine may call it.
func (s *Stream) End() { s.abort(http2.ErrCodeInternal, net.ErrClosed) }

func (s *Stream) abort(code http2.ErrCode, cause error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.reset(code, cause)
}

// serve runs the handler, without c.mu.
func (s *Stream) serve() {
	defer s.release()
	defer func() {
		if v := recover(); v != nil && v != http.ErrAbortHandler {
			s.c.Handler.ReportPanic(v)
		}
	}()
	if s.Request.isTruncated {
		w := newResponseWriter(s)
		http.Error(w, "request header too large", http.StatusRequestHeaderFieldsTooLarge)
		w.finish()
		return
	}
	s.c.Handler.ServeStream(s)
}

// release passes the handler's place on, and resets a stream whose response is incomplete.
func (s *Stream) release() {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	s.reset(http2.ErrCodeInternal, errStreamClosed)
	if s.isHolding {
		c.needsFlush = true
		c.schedule()
	}
	c.handlers--
	c.startHandlers()
}

// isReceiving reports whether the client may send more on an open stream.
func (s *Stream) isReceiving() bool { return s.body != nil && !s.body.isComplete }

// reset sends RST_STREAM, unless the stream is closed.
func (s *Stream) reset(code http2.ErrCode, cause error) {
	if s.err != nil {
		return
	}
	if s.isReceiving() {
		s.c.cutUploads.add(s.id)
	}
	s.close(cause)
	s.c.queueNumbers(http2.FrameRSTStream, s.id, uint32(code))
}

// close makes the reads and writes of an open stream fail with cause.
func (s *Stream) close(cause error) {
	c := s.c
	s.err = cause
	delete(c.streams, s.id)
	c.unstarted = remove(c.unstarted, s)
	c.waiting = remove(c.waiting, s)
	if len(c.streams) == 0 {
		c.idleSince = time.Now()
		if c.phase == awaitingStreams {
			c.announce()
		}
	}
	if s.body != nil {
		s.body.discard()
	}
	s.cancel()
	s.changed.Broadcast()
}

// wait releases c.mu until the stream has changed or the deadline, which may be zero, has passed. It fails only if that
// had passed before.
func (s *Stream) wait(deadline time.Time) error {
	if hasPassed(deadline) {
		return os.ErrDeadlineExceeded
	}
	if !deadline.IsZero() {
		defer time.AfterFunc(time.Until(deadline), s.wake).Stop()
	}
	s.changed.Wait()
	return nil
}

func (s *Stream) wake() {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.changed.Broadcast()
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && time.Until(deadline) <= 0 }
