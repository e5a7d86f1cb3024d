package httpclient

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

// A RetryableBody wraps a request body so that it can be offered to several origins. A transport closes the body even
// when the dial fails; the wrapper defers that close, because an unread body can still be sent elsewhere.
type RetryableBody struct {
	body io.ReadCloser
	used atomic.Bool // Read has been called

	mu       sync.Mutex
	closable bool // Close now closes the underlying body
	closed   bool // the transport has called Close
	copied   bool // a copy from GetBody was sent instead
}

// NewRetryableBody takes ownership of body. A nil body is treated as http.NoBody.
func NewRetryableBody(body io.ReadCloser) *RetryableBody {
	if body == nil {
		body = http.NoBody
	}
	return &RetryableBody{body: body}
}

// IsEmpty reports whether the request has no body.
func (b *RetryableBody) IsEmpty() bool { return b.body == http.NoBody }

// IsUnread reports whether no transport has begun to send the body.
func (b *RetryableBody) IsUnread() bool { return b.IsEmpty() || !b.used.Load() }

// Next returns the body to send to the next origin.
func (b *RetryableBody) Next(getBody func() (io.ReadCloser, error)) (io.ReadCloser, error) {
	switch {
	case b.IsEmpty():
		return nil, nil // a nil body lets the transport retry on its own
	case b.IsUnread():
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
func (b *RetryableBody) Read(p []byte) (int, error) {
	b.used.Store(true)
	return b.body.Read(p)
}

// Close implements [io.Closer]. Until release has been called, it leaves the request body open for a retry and only
// records that Close was called.
func (b *RetryableBody) Close() error {
	b.mu.Lock()
	closable := b.closable
	b.closed = true
	b.mu.Unlock()
	if !closable {
		return nil
	}
	return b.body.Close()
}

// Release is called after the last attempt. It closes the body, unless the transport of the responding origin may still
// be reading it.
func (b *RetryableBody) Release(responded bool) {
	b.mu.Lock()
	unused := !responded || b.closed || b.copied || b.IsEmpty()
	b.closable = !unused
	b.mu.Unlock()
	if unused {
		b.body.Close() //nolint:errcheck // required by http.RoundTripper
	}
}
