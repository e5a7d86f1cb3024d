// Package answer takes answers over HTTP as commands do that read much: at a pace, from a server that must not fall
// silent. It also says which of them are playlists, and keeps what a server says from writing on the terminal.
package answer

import (
	"context"
	"fmt"
	"io"
	"mime"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/playlist"
)

const (
	// Patience is how long an edge may be silent, before its answer or within it.
	IdleTimeout = 30 * time.Second
	// Piece is the most read at a time, in bytes.
	ChunkSize = 64 << 10
)

// ErrSilent is why a request ends that nothing comes of for Patience.
var ErrIdle = fmt.Errorf("nothing came for %v", IdleTimeout)

// A Body is one that is read at a pace, and whose edge must not be silent.
type Body struct {
	ctx     context.Context // of the request; a Reader is given none
	body    io.Reader
	idle    *time.Timer
	limiter *RateLimiter
}

// NewBody returns a body that is read. alive ends the request; it is stopped while nothing is awaited.
func NewBody(ctx context.Context, body io.Reader, idle *time.Timer, limiter *RateLimiter) *Body {
	return &Body{ctx, body, idle, limiter}
}

// Read implements io.Reader.
func (r *Body) Read(b []byte) (int, error) {
	r.idle.Reset(IdleTimeout)
	n, err := r.body.Read(b[:min(len(b), ChunkSize)])
	r.idle.Stop()
	if waitErr := r.limiter.Wait(r.ctx, n); err == nil {
		err = waitErr
	}
	return n, err
}

// A Pace is an average rate for several readers. Its methods may be called by any
// goroutine.
type RateLimiter struct {
	Rate proxy.BitRate // 0: no limit

	mu   sync.Mutex
	next time.Time // when what was read so far is paid for
}

// Wait is called by a reader that has got n bytes. It returns when they may go on, or ctx has ended.
func (p *RateLimiter) Wait(ctx context.Context, n int) error {
	if p.Rate == 0 || n == 0 {
		return nil
	}
	now := time.Now()
	p.mu.Lock()
	if p.next.Before(now) {
		p.next = now
	}
	p.next = p.next.Add(time.Duration(float64(n) * 8 / float64(p.Rate) * float64(time.Second)))
	t := time.NewTimer(p.next.Sub(now))
	p.mu.Unlock()
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// IsPlaylist reports whether an answer is an HLS playlist.
func IsPlaylist(contentType, p string) bool {
	t, _, _ := mime.ParseMediaType(contentType)
	return playlist.Of(p) == playlist.Playlist || playlist.OfType(t) == playlist.Playlist
}

// Printable keeps what a server says from writing on the terminal as it likes.
func Printable(s string) string {
	quoted := fmt.Sprintf("%+q", s)
	if quoted == `"`+s+`"` {
		return s
	}
	return quoted
}
