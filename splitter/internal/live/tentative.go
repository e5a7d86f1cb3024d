package live

import (
	"context"
	"errors"
	"net/http"

	"weir/proxy"
	"weir/proxy/search"
)

// ErrOriginsSilent is the refusal for a tentative request whose stream no origin has begun to send.
var ErrOriginsSilent = &proxy.Refusal{Reason: proxy.NotFound, Err: errors.New("no origin sends the stream")}

type tentativeKey struct{}

// WithTentative marks a request that may just be for a file which an HTTP origin lacks. Unlike other viewers, it does
// not wait for a silent RTMP origin to get the stream. A feed that it starts bypasses the owner of the path, which
// could not report the silence.
func WithTentative(ctx context.Context) context.Context {
	return context.WithValue(ctx, tentativeKey{}, true)
}

func isTentative(ctx context.Context) bool { return ctx.Value(tentativeKey{}) != nil }

// OverlapOf is that of search.RTMPPools.
func (r *Registry) OverlapOf(req *http.Request, stream string) search.Overlap {
	if pools, ok := r.origins.(search.RTMPPools); ok {
		return pools.OverlapOf(req, stream)
	}
	return search.NoOverlap
}

// NoteSilence refuses the tentative requests for a feed that is opening, and reports whether there has been any other.
// Only the PullFunc may call it.
func (f *Feed) NoteSilence() (isAwaited bool) {
	if !proxy.IsClosed(f.silent) {
		close(f.silent)
	}
	return f.isAwaited.Load()
}

// silenceFor returns the channel that ends the wait of a tentative request, or nil for any other.
func (f *Feed) silenceFor(req feedOpenRequest) <-chan struct{} {
	if req.isTentative && f.isOpening() {
		return f.silent
	}
	f.isAwaited.Store(true)
	return nil
}
