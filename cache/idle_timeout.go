package cache

import (
	"context"
	"io"
	"time"

	"weir/proxy"
)

// A silence bounds how long an origin may be silent: before its header, and
// between bytes, as far as somebody is waiting for them.
type idleTimeout struct {
	timer  *time.Timer
	limit  time.Duration // 0: none any more
	cancel context.CancelCauseFunc
}

// limitSilence returns a context that ends when the origin has been silent for limit. The
// silence must be stopped.
func withIdleTimeout(ctx context.Context, limit time.Duration) (context.Context, *idleTimeout) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { cancel(&proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: time.Second}) })
	return ctx, &idleTimeout{timer, limit, cancel}
}

// stop ends the context as well: its parent, which may be that of the cache, would else keep it.
func (s *idleTimeout) stop() {
	s.timer.Stop()
	s.cancel(nil)
}

// body returns the answer's body under that limit.
func (s *idleTimeout) wrap(r io.Reader) io.Reader {
	s.timer.Stop()
	return idleTimeoutReader{s, r}
}

type idleTimeoutReader struct {
	*idleTimeout
	r io.Reader
}

func (s idleTimeoutReader) Read(b []byte) (int, error) {
	if s.limit > 0 {
		s.timer.Reset(s.limit)
		defer s.timer.Stop()
	}
	return s.r.Read(b)
}

// why is err, or that the origin was silent if that is why.
func causeOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && err != nil {
		return cause
	}
	return err
}
