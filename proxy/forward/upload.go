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

// A requestBody enforces a deadline on each read of a request body, and a minimum rate. The transport may still be
// reading it when the handler returns.
type requestBody struct {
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
func (u *requestBody) Read(b []byte) (int, error) {
	u.readMu.Lock()
	defer u.readMu.Unlock()
	if u.err != nil {
		return 0, u.err
	}
	began := time.Now()
	u.setDeadline(began.Add(u.timeout))
	n, err := u.ReadCloser.Read(b)
	if err == nil && u.isTooSlow(time.Since(began), n) {
		err = errSlowUpload
	}
	if err == nil || err == io.EOF {
		u.setDeadline(time.Time{})
	} else { // keep the deadline, because net/http tries to drain the body
		err = &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
	}
	u.err = err
	return n, err
}

// isTooSlow records a read of n bytes that took d, and reports whether the rate is below minUploadRate.
func (u *requestBody) isTooSlow(d time.Duration, n int) bool {
	u.waited, u.received = u.waited+d, u.received+n
	if u.waited < u.timeout {
		return false
	}
	tooSlow := float64(u.received) < u.waited.Seconds()*minUploadRate
	u.waited, u.received = 0, 0
	return tooSlow
}

func (u *requestBody) setDeadline(at time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.ended {
		_ = u.rc.SetReadDeadline(at) // unsupported for in-process requests
	}
}

// end flushes the response and drains the request body. It must be called just before the handler returns.
func (u *requestBody) end(req *http.Request, a *deadlineWriter) {
	if a.wroteHeader {
		_ = a.FlushError() // the viewer may wait for the response before it sends more
	}
	if req.ProtoMajor == 1 && req.Header.Get("Expect") == "" && !u.drain() {
		// Close the connection, or net/http would parse the rest of the body as the next request.
		defer panic(http.ErrAbortHandler)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.ended = true
}

// drain discards up to maxDrain bytes of the request body. It returns false if reading them fails.
func (u *requestBody) drain() bool {
	buf := make([]byte, 4<<10)
	for left := maxDrain; left > 0; {
		n, err := u.Read(buf)
		if err != nil {
			return err == io.EOF
		}
		left -= n
	}
	return true // net/http will close the connection
}
