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
)

// Why a call was broken off by us: it counts against the origin, or another was only faster.
var (
	errStalled = errors.New("silent for too long")
	errHedged  = errors.New("later than another")
)

// A call is one request at one origin, until its answer's body has ended.
type inflightRequest struct {
	cancel    context.CancelFunc // nil: it is broken off by closing the answer
	respBody  io.Closer          // nil while there is none
	release   func()
	once      sync.Once
	timedOut  atomic.Bool
	blameless atomic.Bool // that is not held against the origin
}

// end gives the place at the origin back.
func (r *inflightRequest) end() {
	r.once.Do(func() {
		if r.cancel != nil {
			r.cancel()
		}
		r.release()
	})
}

// silence breaks the call off because the origin says nothing.
func (r *inflightRequest) timeOut() {
	r.timedOut.Store(true)
	if r.cancel != nil {
		r.cancel()
		return
	}
	r.respBody.Close() //nolint:errcheck // it is given up
}

// reason is why a read or a wait has ended.
func (r *inflightRequest) wrapErr(err error) error {
	switch {
	case r.timedOut.Load() && r.blameless.Load():
		return errHedged
	case r.timedOut.Load():
		return errStalled
	}
	return err
}

// body ends the call with the answer's body.
func (r *inflightRequest) wrapBody(body io.ReadCloser) io.ReadCloser {
	r.respBody = body
	if rw, ok := body.(io.ReadWriteCloser); ok {
		return &upgradedBody{rw, r}
	}
	return &responseBody{body, r}
}

type responseBody struct {
	io.ReadCloser
	*inflightRequest
}

func (b *responseBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.end()
		err = b.wrapErr(err)
	}
	return n, err
}

func (b *responseBody) Close() error {
	defer b.end()
	return b.ReadCloser.Close()
}

// switched is the body of a 101: a connection whose halves end one by one.
type upgradedBody struct {
	io.ReadWriteCloser
	*inflightRequest
}

func (s *upgradedBody) Close() error {
	defer s.end()
	return s.ReadWriteCloser.Close()
}

// CloseWrite is what a proxy looks for to pass on the end of one half.
func (s *upgradedBody) CloseWrite() error {
	if c, ok := s.ReadWriteCloser.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return http.ErrNotSupported
}

// longer is how many times the usual limit a header may take that is late on purpose, and in how
// many limits the search for an origin ends. Playlists that wait for news do so for up to three
// target durations; an upload has to be worked on when it has come.
const slowRequestFactor = 3

// limitOf is how long an origin may take until its answer's header, 0 for as long as the
// request's context lasts.
func headerTimeoutOf(req *http.Request, body *retryableBody) time.Duration {
	limit := forward.HeaderTimeout(req.Context())
	if !body.isEmpty() || strings.Contains(req.URL.RawQuery, blockingPrefix+"msn=") {
		limit *= slowRequestFactor
	}
	return limit
}

// over reports whether the viewer has waited long enough for nobody else to be asked.
func (rr *retryRequest) isExpired() bool {
	return rr.hardTimeout > 0 && time.Since(rr.start) >= slowRequestFactor*rr.hardTimeout
}

// saidNothing reports whether an origin was left because it said nothing.
func isTimeout(err error) bool { return errors.Is(err, errStalled) || errors.Is(err, errHedged) }

// A clock breaks a call off that has no header in time. It stands still while the viewer is
// waited for, and begins anew with each part of their upload that is taken.
type pausableTimer struct {
	timeout time.Duration

	mu    sync.Mutex
	timer *time.Timer // nil: the wait is over
}

// clock returns one that runs.
func (r *inflightRequest) startTimer(limit time.Duration) *pausableTimer {
	return &pausableTimer{timeout: limit, timer: time.AfterFunc(limit, r.timeOut)}
}

func (c *pausableTimer) stop(over bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer != nil {
		c.timer.Stop()
	}
	if over {
		c.timer = nil
	}
}

func (c *pausableTimer) restart() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer != nil {
		c.timer.Reset(c.timeout)
	}
}

// A clockedBody is an upload on its way to an origin.
type uploadBody struct {
	io.ReadCloser
	timer *pausableTimer
}

func (b *uploadBody) Read(p []byte) (int, error) {
	b.timer.stop(false)
	defer b.timer.restart()
	return b.ReadCloser.Read(p)
}
