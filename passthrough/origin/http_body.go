package origin

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

// A heldBody is a request's body that may have to go to more than one origin. A
// transport closes what it was given even where it could not dial; what has not
// been read by then is still good.
type retryableBody struct {
	body io.ReadCloser
	used atomic.Bool // read from

	mu       sync.Mutex
	closable bool // the transport that has it now may close it
	closed   bool // as far as the transport is concerned
	copied   bool // GetBody's bodies go instead
}

// hold takes over a request's body; nil and http.NoBody are the same.
func newRetryableBody(body io.ReadCloser) *retryableBody {
	if body == nil {
		body = http.NoBody
	}
	return &retryableBody{body: body}
}

func (b *retryableBody) isEmpty() bool  { return b.body == http.NoBody }
func (b *retryableBody) isUnread() bool { return b.isEmpty() || !b.used.Load() }

// next returns the body for the next origin.
func (b *retryableBody) next(again func() (io.ReadCloser, error)) (io.ReadCloser, error) {
	switch {
	case b.isEmpty():
		return nil, nil // tells the transport that it may repeat by itself
	case b.isUnread():
		b.mu.Lock()
		b.closed = false // by a transport that has not begun to send it
		b.mu.Unlock()
		return b, nil
	case again == nil:
		return nil, errBodyConsumed
	}
	b.mu.Lock()
	b.copied = true
	b.mu.Unlock()
	return again()
}

var errBodyConsumed = errors.New("the request's body has been sent already")

// Read implements io.Reader.
func (b *retryableBody) Read(p []byte) (int, error) {
	b.used.Store(true)
	return b.body.Read(p)
}

// Close implements io.Closer, for transports.
func (b *retryableBody) Close() error {
	b.mu.Lock()
	closable := b.closable
	b.closed = true
	b.mu.Unlock()
	if !closable {
		return nil
	}
	return b.body.Close()
}

// release ends the search for an origin. If one has answered, its transport may
// still be reading.
func (b *retryableBody) release(answered bool) {
	b.mu.Lock()
	unused := !answered || b.closed || b.copied || b.isEmpty()
	b.closable = !unused
	b.mu.Unlock()
	if unused {
		b.body.Close() //nolint:errcheck // http.RoundTripper's duty
	}
}
