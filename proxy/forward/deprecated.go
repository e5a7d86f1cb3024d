package forward

import (
	"context"
	"net/http"
	"time"
)

// Deprecated: Use [WithHeaderTimeout].
func Patient(ctx context.Context, d time.Duration) context.Context {
	return WithHeaderTimeout(ctx, d)
}

// Deprecated: Use [HeaderTimeout].
func Patience(ctx context.Context) time.Duration { return HeaderTimeout(ctx) }

// Deprecated: Use [StatsRecorder].
type Tally = StatsRecorder

// Deprecated: Use [RequestHeader].
func Fields(req *http.Request, id string) http.Header { return RequestHeader(req, id) }

// Deprecated: Use [IsLoop].
func Looped(h http.Header, id string) bool { return IsLoop(h, id) }
