package origin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy/forward"
	"weir/proxy/tcp"
)

// Errors for requests that the balancer aborted. errStalled counts against the origin; errHedged only means that
// another origin was faster.
var (
	errStalled = errors.New("timed out waiting for data")
	errHedged  = errors.New("canceled because another origin responded first")
)

// An inflightRequest tracks one request to one origin until its response body ends.
type inflightRequest struct {
	ctx       context.Context // the viewer's until arm, and then canceled by cancel
	timeout   headerTimeout
	start     time.Time
	softTimer *time.Timer
	hardTimer *pausableHeaderTimer
	cancel    context.CancelFunc // set by arm; if it is nil, closing respBody aborts the request
	respBody  io.Closer          // nil until the response arrives
	release   func()
	once      sync.Once
	timedOut  atomic.Bool
	blameless atomic.Bool // the timeout does not count against the origin
}

// arm is the request's armFunc.
func (r *inflightRequest) arm() context.Context {
	w := r.timeout
	if r.cancel != nil || w.soft <= 0 && w.hard <= 0 { // without a timeout, the request needs no cancelable context
		return r.ctx
	}
	r.ctx, r.cancel = context.WithCancel(r.ctx)
	elapsed := time.Since(r.start)
	if w.soft > 0 {
		r.softTimer = time.AfterFunc(w.soft-elapsed, r.onSoftTimeout)
	}
	if w.hard > 0 {
		r.hardTimer = &pausableHeaderTimer{timeout: w.hard, timer: time.AfterFunc(w.hard-elapsed, r.timeOut)}
	}
	return r.ctx
}

// disarm stops the header timeouts.
func (r *inflightRequest) disarm() {
	if r.softTimer != nil {
		r.softTimer.Stop()
	}
	if r.hardTimer != nil {
		r.hardTimer.stop(true)
	}
}

func (r *inflightRequest) onSoftTimeout() {
	end, blamed := true, !r.timeout.blameless
	if r.timeout.onExpiry != nil {
		end, blamed = r.timeout.onExpiry()
	}
	if r.blameless.Store(!blamed); end {
		r.timeOut()
	}
}

// end stops counting the request toward its origin's load. It may be called repeatedly.
func (r *inflightRequest) end() {
	r.once.Do(func() {
		if r.cancel != nil {
			r.cancel()
		}
		r.release()
	})
}

// timeOut aborts the request because the origin has stalled.
func (r *inflightRequest) timeOut() {
	r.timedOut.Store(true)
	if r.cancel != nil {
		r.cancel()
		return
	}
	r.respBody.Close() //nolint:errcheck // the response is abandoned
}

// wrapErr replaces err with errStalled or errHedged if timeOut aborted the request.
func (r *inflightRequest) wrapErr(err error) error {
	switch {
	case r.timedOut.Load() && r.blameless.Load():
		return errHedged
	case r.timedOut.Load():
		return errStalled
	}
	return err
}

// wrapBody returns a response body that ends the request when it is finished or closed.
func (r *inflightRequest) wrapBody(body io.ReadCloser) io.ReadCloser {
	r.respBody = body
	if rw, ok := body.(io.ReadWriteCloser); ok {
		return &upgradedBody{rw, r}
	}
	return &inflightBody{body, r}
}

// inflightBody is a response body that ends its inflightRequest when it ends.
type inflightBody struct {
	io.ReadCloser
	*inflightRequest
}

func (b *inflightBody) Read(p []byte) (int, error) { return b.afterRead(b.ReadCloser.Read(p)) }

// IsBuffered is for [forward.IsBuffered].
func (b *inflightBody) IsBuffered() bool { return forward.IsBuffered(b.ReadCloser) }

// ReadToPipe implements [tcp.PipeSource].
func (b *inflightBody) ReadToPipe(p *tcp.Pipe) (int, error) { return b.afterRead(p.Fill(b.ReadCloser)) }

func (b *inflightBody) afterRead(n int, err error) (int, error) {
	if err != nil && err != errors.ErrUnsupported {
		b.end()
		err = b.wrapErr(err)
	}
	return n, err
}

func (b *inflightBody) Close() error {
	defer b.end()
	return b.ReadCloser.Close()
}

// An upgradedBody is the body of a 101 response: a bidirectional stream that supports half-close.
type upgradedBody struct {
	io.ReadWriteCloser
	*inflightRequest
}

func (b *upgradedBody) Close() error {
	defer b.end()
	return b.ReadWriteCloser.Close()
}

// CloseWrite lets a proxy forward a half-close.
func (b *upgradedBody) CloseWrite() error {
	if c, ok := b.ReadWriteCloser.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return http.ErrNotSupported
}

// slowRequestFactor multiplies the header timeout for requests that are slow by design: a blocking playlist reload
// waits up to three target durations, and an upload needs processing time. It also limits the total time of all
// attempts.
const slowRequestFactor = 3

// headerTimeoutOf returns the time allowed for the response headers of req. Zero means that only the request's context
// applies.
func headerTimeoutOf(req *http.Request, body *retryableBody) time.Duration {
	limit := forward.HeaderTimeout(req.Context())
	if !body.isEmpty() || strings.Contains(req.URL.RawQuery, blockingPrefix+"msn=") {
		limit *= slowRequestFactor
	}
	return limit
}

// isExpired reports whether the request has taken too long to try another origin.
func (rr *retryableRequest) isExpired() bool {
	return rr.hardTimeout > 0 && time.Since(rr.start) >= slowRequestFactor*rr.hardTimeout
}

// isTimeout reports whether the balancer aborted an attempt because the origin did not respond in time.
func isTimeout(err error) bool { return errors.Is(err, errStalled) || errors.Is(err, errHedged) }

// A pausableHeaderTimer aborts a request whose response headers are overdue. It pauses while an upload waits for the
// client, and restarts after each chunk of the upload.
type pausableHeaderTimer struct {
	timeout time.Duration

	mu    sync.Mutex
	timer *time.Timer // nil once stopped for good
}

func (t *pausableHeaderTimer) stop(over bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
	}
	if over {
		t.timer = nil
	}
}

func (t *pausableHeaderTimer) restart() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Reset(t.timeout)
	}
}

// An uploadBody is a request body that pauses the header timer while it waits for the client.
type uploadBody struct {
	io.ReadCloser
	timer *pausableHeaderTimer
}

func (b *uploadBody) Read(p []byte) (int, error) {
	b.timer.stop(false)
	defer b.timer.restart()
	return b.ReadCloser.Read(p)
}
