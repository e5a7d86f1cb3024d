package origin

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"weir/proxy/forward"
)

// longer is how many times the usual limit a header may take that is late on purpose, and in how
// many limits the search for an origin ends. Playlists that wait for news do so for up to three
// target durations; an upload has to be worked on when it has come.
const slowRequestFactor = 3

// limitOf is how long an origin may take until its answer's header, 0 for as long as the
// request's context lasts.
func headerTimeoutOf(req *http.Request, body *retryableBody) time.Duration {
	limit := forward.Patience(req.Context())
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
