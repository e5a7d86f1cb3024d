package pull

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
)

// An origin's error responses and timeouts map to refusal reasons, and only timeouts take time.
func TestOriginErrorsMapToReasons(t *testing.T) {
	f := func(what string, set func(o *fakeOrigin), want proxy.Reason, retry bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			set(o)
			start := time.Now()
			conn, err := o.supervisor().describe(t.Context())
			if err == nil {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // as in reconnectSupervisor.start
				defer cancel()
				if err = conn.setUp(ctx); err == nil {
					err = conn.play(ctx, flow.NewFanoutPool(0, 0).New(conn.sdp))
				}
				conn.close()
			}
			var r *proxy.Refusal
			if !errors.As(err, &r) || r.Reason != want || (r.RetryAfter > 0) != retry {
				t.Errorf("%s: %v, want %s with Retry-After: %v", what, err, want, retry)
			}
			if took := time.Since(start); took > 5*time.Second || want != proxy.OriginSlow && took > 0 {
				t.Errorf("%s: result after %v", what, took)
			}
			o.close()
		})
	}
	code := func(method string, code int) func(*fakeOrigin) {
		return func(o *fakeOrigin) { o.codes[method] = code }
	}
	f("no origin", func(o *fakeOrigin) { o.down = true }, proxy.OriginDown, false)
	f("DESCRIBE 404", code("DESCRIBE", 404), proxy.NotFound, false)
	f("DESCRIBE 410", code("DESCRIBE", 410), proxy.NotFound, false)
	f("DESCRIBE 401", code("DESCRIBE", 401), proxy.Forbidden, false)
	f("DESCRIBE 403", code("DESCRIBE", 403), proxy.Forbidden, false)
	f("DESCRIBE 453", code("DESCRIBE", 453), proxy.Full, true)
	f("DESCRIBE 503", code("DESCRIBE", 503), proxy.OriginDown, true)
	f("DESCRIBE 500", code("DESCRIBE", 500), proxy.OriginBad, false)
	f("SETUP 461", code("SETUP", 461), proxy.OriginBad, false)
	f("PLAY 455", code("PLAY", 455), proxy.OriginBad, false)
	f("no response to DESCRIBE", code("DESCRIBE", -1), proxy.OriginSlow, true)
	f("no response to PLAY", code("PLAY", -1), proxy.OriginSlow, true)
	f("slow responses", func(o *fakeOrigin) { o.delay = 900 * time.Millisecond }, proxy.OriginSlow, true)
	f("late responses", func(o *fakeOrigin) { o.delay = 1500 * time.Millisecond }, proxy.OriginSlow, true)
	f("redirect loop", func(o *fakeOrigin) { o.codes["DESCRIBE"] = 302; o.header["Location"] = "rtsp://evil:554/cam" },
		proxy.OriginBad, false)
}

func TestToRefusal(t *testing.T) {
	f := func(err error, want proxy.Reason, retry time.Duration) {
		t.Helper()
		if r := toRefusal(fmt.Errorf("describe: %w", err)); r.Reason != want || r.RetryAfter != retry ||
			!errors.Is(r, err) && r.Err != nil {
			t.Errorf("toRefusal(%v) = %v with Retry-After %v, want %v with %v", err, r.Reason,
				r.RetryAfter, want, retry)
		}
	}
	const later = 5 * time.Second
	f(&live.SourceError{Reason: proxy.NotFound, Err: io.EOF}, proxy.NotFound, 0)
	f(&live.SourceError{Reason: proxy.OriginDown, Err: io.EOF}, proxy.OriginDown, later)
	f(&live.SourceError{Reason: proxy.OriginBad, Err: io.EOF}, proxy.OriginBad, 0)
	f(os.ErrDeadlineExceeded, proxy.OriginSlow, later)
	f(context.DeadlineExceeded, proxy.OriginSlow, later)
	f(&net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}, proxy.OriginSlow, later)
	f(&net.OpError{Op: "dial", Err: errors.New("connection refused")}, proxy.OriginDown, later)
	f(errors.New("anything"), proxy.OriginDown, later)
	f(&proxy.Refusal{Reason: proxy.NoOrigin, RetryAfter: time.Minute}, proxy.NoOrigin, time.Minute)
}
