package cache

import (
	"context"
	"io"
	"time"

	"weir/proxy"
	"weir/proxy/forward"
)

// An originIdleTimer cancels an origin request if the header, or any read of the body, takes too long. The timer does
// not run between reads.
type originIdleTimer struct {
	timer  *time.Timer
	limit  time.Duration // 0 disables the timeout for further reads
	cancel context.CancelCauseFunc
}

// withIdleTimeout returns a context that is canceled when the origin has sent nothing for limit. The caller must stop
// the originIdleTimer.
func withIdleTimeout(ctx context.Context, limit time.Duration) (context.Context, *originIdleTimer) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { cancel(&proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: time.Second}) })
	return ctx, &originIdleTimer{timer, limit, cancel}
}

// stop stops the timer and cancels the context, which the cache's long-lived context would otherwise retain.
func (s *originIdleTimer) stop() {
	s.timer.Stop()
	s.cancel(nil)
}

// wrap is called once the response header has arrived. It returns a reader that applies the idle timeout to each read
// of the body r.
func (s *originIdleTimer) wrap(r io.Reader) io.Reader {
	s.timer.Stop()
	if forward.IsBuffered(r) {
		return r
	}
	return idleTimeoutReader{s, r}
}

type idleTimeoutReader struct {
	*originIdleTimer
	r io.Reader
}

func (s idleTimeoutReader) Read(b []byte) (int, error) {
	if s.limit > 0 {
		s.timer.Reset(s.limit)
		defer s.timer.Stop()
	}
	return s.r.Read(b)
}

// causeOf replaces a non-nil err with the cause of ctx's cancellation, such as the idle timeout, if there is one.
func causeOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && err != nil {
		return cause
	}
	return err
}
