package origin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

// Why a call was broken off by us: it counts against the origin, or another was only faster.
var (
	errStalled = errors.New("silent for too long")
	errHedged  = errors.New("later than another")
)

// A call is one request at one origin, until its answer's body has ended.
type inflightRequest struct {
	cancel    context.CancelFunc // nil: it is broken off by closing the answer
	respBody  io.Closer          // nil while there is none
	release   func()
	once      sync.Once
	timedOut  atomic.Bool
	blameless atomic.Bool // that is not held against the origin
}

// end gives the place at the origin back.
func (r *inflightRequest) end() {
	r.once.Do(func() {
		if r.cancel != nil {
			r.cancel()
		}
		r.release()
	})
}

// silence breaks the call off because the origin says nothing.
func (r *inflightRequest) timeOut() {
	r.timedOut.Store(true)
	if r.cancel != nil {
		r.cancel()
		return
	}
	r.respBody.Close() //nolint:errcheck // it is given up
}

// reason is why a read or a wait has ended.
func (r *inflightRequest) wrapErr(err error) error {
	switch {
	case r.timedOut.Load() && r.blameless.Load():
		return errHedged
	case r.timedOut.Load():
		return errStalled
	}
	return err
}

// body ends the call with the answer's body.
func (r *inflightRequest) wrapBody(body io.ReadCloser) io.ReadCloser {
	r.respBody = body
	if rw, ok := body.(io.ReadWriteCloser); ok {
		return &upgradedBody{rw, r}
	}
	return &responseBody{body, r}
}

type responseBody struct {
	io.ReadCloser
	*inflightRequest
}

func (b *responseBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.end()
		err = b.wrapErr(err)
	}
	return n, err
}

func (b *responseBody) Close() error {
	defer b.end()
	return b.ReadCloser.Close()
}

// switched is the body of a 101: a connection whose halves end one by one.
type upgradedBody struct {
	io.ReadWriteCloser
	*inflightRequest
}

func (s *upgradedBody) Close() error {
	defer s.end()
	return s.ReadWriteCloser.Close()
}

// CloseWrite is what a proxy looks for to pass on the end of one half.
func (s *upgradedBody) CloseWrite() error {
	if c, ok := s.ReadWriteCloser.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return http.ErrNotSupported
}
