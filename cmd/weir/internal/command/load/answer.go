package load

// This file reads HTTP responses for weir load and weir warm, with a rate limit and an idle timeout. It also
// recognizes HLS playlists, and escapes server messages for the terminal.

import (
	"context"
	"fmt"
	"io"
	"mime"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

const (
	// IdleTimeout is how long a server may send nothing, before or during a response.
	IdleTimeout = 30 * time.Second
	// ChunkSize is the most bytes that one read returns.
	ChunkSize = 64 << 10
)

// ErrIdle is the cause of a request that is canceled after [IdleTimeout] without data.
var ErrIdle = fmt.Errorf("no data for %v", IdleTimeout)

// A Body is a response body with a rate limit and an idle timeout.
type Body struct {
	ctx     context.Context // the request's, because Read takes no context
	body    io.Reader
	idle    *time.Timer
	limiter *RateLimiter
}

// NewBody wraps body. The timer idle must cancel the request when it fires. It runs only while a Read waits for data.
func NewBody(ctx context.Context, body io.Reader, idle *time.Timer, limiter *RateLimiter) *Body {
	return &Body{ctx, body, idle, limiter}
}

// Read implements io.Reader.
func (body *Body) Read(b []byte) (int, error) {
	body.idle.Reset(IdleTimeout)
	n, err := body.body.Read(b[:min(len(b), ChunkSize)])
	body.idle.Stop()
	if waitErr := body.limiter.Wait(body.ctx, n); err == nil {
		err = waitErr
	}
	return n, err
}

// A RateLimiter limits the average bit rate of several readers together. It is safe for concurrent use.
type RateLimiter struct {
	Rate proxy.BitRate // 0 means no limit

	mu   sync.Mutex
	next time.Time // when the bytes read so far have been used up at Rate
}

// Wait accounts for n bytes, and blocks until the reader may continue or ctx is done.
func (l *RateLimiter) Wait(ctx context.Context, n int) error {
	if l.Rate == 0 || n == 0 {
		return nil
	}
	now := time.Now()
	l.mu.Lock()
	if l.next.Before(now) {
		l.next = now
	}
	l.next = l.next.Add(time.Duration(float64(n) * 8 / float64(l.Rate) * float64(time.Second)))
	wait := l.next.Sub(now)
	l.mu.Unlock()
	proxy.Sleep(ctx, wait)
	return context.Cause(ctx)
}

// IsPlaylist reports whether a response with this Content-Type and URL path is an HLS playlist.
func IsPlaylist(contentType, p string) bool {
	t, _, _ := mime.ParseMediaType(contentType)
	return playlist.Of(p) == playlist.Playlist || playlist.OfType(t) == playlist.Playlist
}

// Printable quotes s if it needs escaping, so that a server cannot send control sequences to the terminal.
func Printable(s string) string {
	quoted := fmt.Sprintf("%+q", s)
	if quoted == `"`+s+`"` {
		return s
	}
	return quoted
}
