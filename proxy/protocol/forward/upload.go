package forward

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"weir/proxy"
)

// maxDrain is how much of a request body is discarded to keep the connection reusable, if the origin leaves it unread.
// net/http uses the same limit.
const maxDrain = 256 << 10

// minUploadRate is the lowest accepted upload rate of a request body, in bytes per second. Only time spent waiting for
// the client counts. Read deadlines alone do not stop a client that sends an occasional byte.
const minUploadRate = 1 << 10

var errSlowUpload = errors.New("request body is slower than 1 KiB/s")

// A deadlineRequestBody enforces a deadline on each read of a request body, and a minimum rate. The transport may still
// be reading it when the handler returns.
type deadlineRequestBody struct {
	io.ReadCloser
	rc      *http.ResponseController
	timeout time.Duration

	readMu   sync.Mutex    // serializes reads by the transport and by drain; each has a deadline
	err      error         // the error that ended the body
	waited   time.Duration // time spent in reads since the last rate check
	received int           // bytes read since the last rate check

	mu    sync.Mutex
	ended bool // the handler has returned, so net/http owns the deadlines again
}

// Read implements io.Reader. It wraps errors other than io.EOF as proxy.BadRequest.
func (rb *deadlineRequestBody) Read(b []byte) (int, error) {
	rb.readMu.Lock()
	defer rb.readMu.Unlock()
	if rb.err != nil {
		return 0, rb.err
	}
	began := time.Now()
	rb.setDeadline(began.Add(rb.timeout))
	n, err := rb.ReadCloser.Read(b)
	if err == nil && rb.isTooSlow(time.Since(began), n) {
		err = errSlowUpload
	}
	if err == nil || err == io.EOF {
		rb.setDeadline(time.Time{})
	} else { // keep the deadline, because net/http tries to drain the body
		err = &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
	}
	rb.err = err
	return n, err
}

// isTooSlow records a read of n bytes that took d, and reports whether the rate is below minUploadRate.
func (rb *deadlineRequestBody) isTooSlow(d time.Duration, n int) bool {
	rb.waited, rb.received = rb.waited+d, rb.received+n
	if rb.waited < rb.timeout {
		return false
	}
	tooSlow := float64(rb.received) < rb.waited.Seconds()*minUploadRate
	rb.waited, rb.received = 0, 0
	return tooSlow
}

func (rb *deadlineRequestBody) setDeadline(at time.Time) {
	rb.mu.Lock()
	defer rb.mu.Unlock()
	if !rb.ended {
		_ = rb.rc.SetReadDeadline(at) // unsupported for in-process requests
	}
}

// end flushes the response and drains the request body. It must be called just before the handler returns.
func (rb *deadlineRequestBody) end(req *http.Request, a *deadlineWriter) {
	if a.wroteHeader {
		_ = a.FlushError() // the viewer may wait for the response before it sends more
	}
	if req.ProtoMajor == 1 && req.Header.Get("Expect") == "" && !rb.drain() {
		// Close the connection, or net/http would parse the rest of the body as the next request.
		defer panic(http.ErrAbortHandler)
	}
	rb.mu.Lock()
	defer rb.mu.Unlock()
	rb.ended = true
}

// drain discards up to maxDrain bytes of the request body. It returns false if reading them fails.
func (rb *deadlineRequestBody) drain() bool {
	buf := make([]byte, 4<<10)
	for left := maxDrain; left > 0; {
		n, err := rb.Read(buf)
		if err != nil {
			return err == io.EOF
		}
		left -= n
	}
	return true // net/http will close the connection
}
