package forward

import (
	"context"
	"time"
)

type headerTimeoutKey struct{}

// Patient returns a context for a request that waits so long for an answer's header.
// Who chooses origins goes on to the next one then, since only they know whether there is one.
func WithHeaderTimeout(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, headerTimeoutKey{}, d)
}

// Patience is how long an origin may take until its answer's header, 0 for as long as the context
// lasts.
func HeaderTimeout(ctx context.Context) time.Duration {
	d, _ := ctx.Value(headerTimeoutKey{}).(time.Duration)
	return d
}
