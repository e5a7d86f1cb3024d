package forward

import (
	"context"
	"time"
)

type headerTimeoutKey struct{}

// WithHeaderTimeout returns a context that carries the timeout for the response header. The origin balancer enforces
// it, because only the balancer can try another origin.
func WithHeaderTimeout(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, headerTimeoutKey{}, d)
}

// HeaderTimeout returns the timeout set by WithHeaderTimeout, or 0 if there is none.
func HeaderTimeout(ctx context.Context) time.Duration {
	d, _ := ctx.Value(headerTimeoutKey{}).(time.Duration)
	return d
}
