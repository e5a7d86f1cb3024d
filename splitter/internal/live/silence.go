package live

import (
	"context"
	"errors"
	"net/http"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
)

// nginx-rtmp and SRS stay silent about a stream that has not started. Its feed keeps one session at each origin for as
// long as requests come, and each request waits for its own time: a tentative one hardly at all, others for
// RegistryConfig.Timeout, and those of AwaitFor again and again.

// ErrOriginsSilent is the refusal for a request whose stream no origin has begun to send.
var ErrOriginsSilent = &proxy.Refusal{Reason: proxy.NotFound, Err: ErrNotSent}

// maxEarlyViewers limits the viewers that wait in AwaitFor. preAdmissionLimits.waits limits their streams.
const maxEarlyViewers = 4096

// AwaitFor is OpenFor for a viewer that waits for the encoder, up to RegistryConfig.EarlyTimeout.
func (r *Registry) AwaitFor(ctx context.Context, v *proxy.Viewer, k StreamKey) (*Feed, error) {
	waiting, cancel := context.WithTimeout(ctx, r.cfg.EarlyTimeout)
	defer cancel()
	f, err := r.OpenFor(ctx, v, k)
	for errors.Is(err, ErrNotSent) && !v.IsTentative {
		silent := k
		if f != nil { // it may be the viewer's personal one
			silent = f.StreamKey
		}
		if !r.awaitStart(waiting, v, silent) {
			break
		}
		f, err = r.OpenFor(ctx, v, k) // the origin's verdict on v may have changed
	}
	return f, err
}

// awaitStart waits while the origins are silent about k. It reports false if ctx is done, or too many viewers wait.
func (r *Registry) awaitStart(ctx context.Context, v *proxy.Viewer, k StreamKey) bool {
	defer r.earlyViewers.Add(-1)
	if r.earlyViewers.Add(1) > maxEarlyViewers {
		return false
	}
	now, cancel := context.WithCancel(ctx)
	cancel() // no place is about to become free
	release, err := r.allowances.waits.acquire(now, v.Addr.Addr(), k)
	if err != nil {
		return false
	}
	defer release()
	for ctx.Err() == nil {
		if _, err := r.openWith(ctx, v, k, r.CredentialOf(v, k)); !errors.Is(err, ErrNotSent) {
			break
		}
	}
	return ctx.Err() == nil
}

// OverlapOf is that of search.RTMPPools.
func (r *Registry) OverlapOf(req *http.Request, stream string) search.Overlap {
	return r.origins.OverlapOf(req, stream)
}

// IsLocal is that of proxy.Origins.
func (r *Registry) IsLocal(path string) bool { return r.origins.IsLocal(path) }

// NoteSilence refuses the tentative requests for a feed that is opening, and reports whether there has been any other.
// Only the PullFunc may call it.
func (f *Feed) NoteSilence() (isAwaited bool) {
	if !proxy.IsClosed(f.silent) {
		close(f.silent)
	}
	return f.isAwaited.Load()
}

// SetSilent says whether the feed only waits for its stream to start, so that requests time out. Only the PullFunc may
// call it.
func (f *Feed) SetSilent(isSilent bool) { f.isSilent.Store(isSilent) }

// IsRequested reports whether a request waits for the feed, or has just timed out and may be repeated.
func (f *Feed) IsRequested() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.viewers.waiting > 0 || time.Now().Before(f.viewers.graceUntil)
}

// silenceChecks returns the channel on which a request for f learns when to check isSilent.
func (f *Feed) silenceChecks() <-chan time.Time {
	if !f.isOpening() {
		return nil
	}
	return time.Tick(f.reg.cfg.Timeout)
}

// silenceFor returns the channel that ends the wait of a tentative request, or nil for any other.
func (f *Feed) silenceFor(req feedOpenRequest) <-chan struct{} {
	if req.isTentative && f.isOpening() {
		return f.silent
	}
	f.isAwaited.Store(true)
	return nil
}
