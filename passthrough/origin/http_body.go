package origin

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

// A retryableBody wraps a request body so that it can be offered to several origins. A transport closes the body even
// when the dial fails; the wrapper defers that close, because an unread body can still be sent elsewhere.
type retryableBody struct {
	body io.ReadCloser
	used atomic.Bool // Read has been called

	mu       sync.Mutex
	closable bool // Close now closes the underlying body
	closed   bool // the transport has called Close
	copied   bool // a copy from GetBody was sent instead
}

// newRetryableBody takes ownership of body. A nil body is treated as http.NoBody.
func newRetryableBody(body io.ReadCloser) *retryableBody {
	if body == nil {
		body = http.NoBody
	}
	return &retryableBody{body: body}
}

func (b *retryableBody) isEmpty() bool  { return b.body == http.NoBody }
func (b *retryableBody) isUnread() bool { return b.isEmpty() || !b.used.Load() }

// next returns the body to send to the next origin.
func (b *retryableBody) next(getBody func() (io.ReadCloser, error)) (io.ReadCloser, error) {
	switch {
	case b.isEmpty():
		return nil, nil // a nil body lets the transport retry on its own
	case b.isUnread():
		b.mu.Lock()
		b.closed = false // the previous transport closed it without reading
		b.mu.Unlock()
		return b, nil
	case getBody == nil:
		return nil, errBodyConsumed
	}
	b.mu.Lock()
	b.copied = true
	b.mu.Unlock()
	return getBody()
}

var errBodyConsumed = errors.New("the request body has already been sent")

// Read implements [io.Reader].
func (b *retryableBody) Read(p []byte) (int, error) {
	b.used.Store(true)
	return b.body.Read(p)
}

// Close implements [io.Closer]. Until release has been called, it leaves the request body open for a retry and only
// records that Close was called.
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

// release is called after the last attempt. It closes the body, unless the transport of the responding origin may still
// be reading it.
func (b *retryableBody) release(responded bool) {
	b.mu.Lock()
	unused := !responded || b.closed || b.copied || b.isEmpty()
	b.closable = !unused
	b.mu.Unlock()
	if unused {
		b.body.Close() //nolint:errcheck // required by http.RoundTripper
	}
}
