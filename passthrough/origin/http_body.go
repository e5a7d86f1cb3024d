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
type heldBody struct {
	body io.ReadCloser
	used atomic.Bool // read from

	mu       sync.Mutex
	closable bool // the transport that has it now may close it
	closed   bool // as far as the transport is concerned
	copied   bool // GetBody's bodies go instead
}

// hold takes over a request's body; nil and http.NoBody are the same.
func hold(body io.ReadCloser) *heldBody {
	if body == nil {
		body = http.NoBody
	}
	return &heldBody{body: body}
}

func (h *heldBody) empty() bool { return h.body == http.NoBody }
func (h *heldBody) fresh() bool { return h.empty() || !h.used.Load() }

// next returns the body for the next origin.
func (h *heldBody) next(again func() (io.ReadCloser, error)) (io.ReadCloser, error) {
	switch {
	case h.empty():
		return nil, nil // tells the transport that it may repeat by itself
	case h.fresh():
		h.mu.Lock()
		h.closed = false // by a transport that has not begun to send it
		h.mu.Unlock()
		return h, nil
	case again == nil:
		return nil, errSpent
	}
	h.mu.Lock()
	h.copied = true
	h.mu.Unlock()
	return again()
}

var errSpent = errors.New("the request's body has been sent already")

// Read implements io.Reader.
func (h *heldBody) Read(p []byte) (int, error) {
	h.used.Store(true)
	return h.body.Read(p)
}

// Close implements io.Closer, for transports.
func (h *heldBody) Close() error {
	h.mu.Lock()
	closable := h.closable
	h.closed = true
	h.mu.Unlock()
	if !closable {
		return nil
	}
	return h.body.Close()
}

// release ends the search for an origin. If one has answered, its transport may
// still be reading.
func (h *heldBody) release(answered bool) {
	h.mu.Lock()
	unused := !answered || h.closed || h.copied || h.empty()
	h.closable = !unused
	h.mu.Unlock()
	if unused {
		h.body.Close() //nolint:errcheck // http.RoundTripper's duty
	}
}
