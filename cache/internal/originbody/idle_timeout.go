// Package originbody reads the bodies of an origin's responses for the cache: with an idle timeout, into bounded
// buffers, and as one body from several 206 responses.
package originbody

import (
	"context"
	"io"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/protocol/forward"
)

// An IdleTimer cancels an origin request if the header, or any read of the body, takes too long. The timer does
// not run between reads.
type IdleTimer struct {
	Limit  time.Duration // 0 disables the timeout for further reads
	timer  *time.Timer
	cancel context.CancelCauseFunc

	mu     sync.Mutex
	extend func() time.Duration // nil once it has been called, or the header has arrived
}

// WithIdleTimeout returns a context that is canceled when the origin has sent nothing for limit. The caller must stop
// the IdleTimer.
func WithIdleTimeout(ctx context.Context, limit time.Duration) (context.Context, *IdleTimer) {
	s := &IdleTimer{Limit: limit}
	ctx, s.cancel = context.WithCancelCause(ctx)
	s.timer = time.AfterFunc(limit, s.expire)
	return ctx, s
}

// ExtendHeader has the timer ask extend, when the header is late, for how much longer to wait.
func (s *IdleTimer) ExtendHeader(extend func() time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.extend = extend
}

func (s *IdleTimer) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	var extra time.Duration
	if s.extend != nil {
		extra = s.extend()
		s.extend = nil
	}
	if extra > 0 {
		s.timer.Reset(extra)
		return
	}
	s.cancel(&proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: time.Second})
}

// Stop stops the timer and cancels the context, which the cache's long-lived context would otherwise retain.
func (s *IdleTimer) Stop() {
	s.ExtendHeader(nil)
	s.timer.Stop()
	s.cancel(nil)
}

// Cancel cancels the context with a cause.
func (s *IdleTimer) Cancel(cause error) { s.cancel(cause) }

// Wrap is called once the response header has arrived. It returns a reader that applies the idle timeout to each read
// of the body r.
func (s *IdleTimer) Wrap(r io.Reader) io.Reader {
	s.ExtendHeader(nil)
	s.timer.Stop()
	if forward.IsBuffered(r) {
		return r
	}
	return idleTimeoutReader{s, r}
}

type idleTimeoutReader struct {
	*IdleTimer
	r io.Reader
}

func (s idleTimeoutReader) Read(b []byte) (int, error) {
	if s.Limit > 0 {
		s.timer.Reset(s.Limit)
		defer s.timer.Stop()
	}
	return s.r.Read(b)
}

// CauseOf replaces a non-nil err with the cause of ctx's cancellation, such as the idle timeout, if there is one.
func CauseOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && err != nil {
		return cause
	}
	return err
}
