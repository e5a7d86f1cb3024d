package forward

import (
	"context"
	"time"
)

// LastResortTimeout replaces a shorter default for the response header if nothing else could answer the request. A
// transcode's first segment and a long poll take that long, and nginx allows them as much.
const LastResortTimeout = 60 * time.Second

type headerTimeoutKey struct{}

type headerTimeout struct {
	limit     time.Duration
	isDefault bool
}

// WithHeaderTimeout returns a context that carries the timeout for the response header. The origin balancer enforces
// it, because only the balancer can try another origin.
func WithHeaderTimeout(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, headerTimeoutKey{}, &headerTimeout{limit: d})
}

// HeaderTimeout returns the timeout set by WithHeaderTimeout, or 0 if there is none.
func HeaderTimeout(ctx context.Context) time.Duration {
	if t, ok := ctx.Value(headerTimeoutKey{}).(*headerTimeout); ok {
		return t.limit
	}
	return 0
}

// HasDefaultTimeout reports whether LastResortTimeout may replace the HeaderTimeout of ctx.
func HasDefaultTimeout(ctx context.Context) bool {
	t, ok := ctx.Value(headerTimeoutKey{}).(*headerTimeout)
	return ok && t.isDefault
}
