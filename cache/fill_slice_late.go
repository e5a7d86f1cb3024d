package cache

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"weir/cache/internal/rules"
	"weir/cache/internal/store"
	"weir/proxy"
	"weir/proxy/policy/search"
)

// A retry for a slice without a response causes a second request. Both are for the same version of the file, so the
// first response is enough.
//
// The edge that owns a file sends the header of a range before it has all its slices. If it then loses one, the body
// stalls here. A retry ends that body, and its readers fetch the rest from the origin.

// pendingSlices are the requests for the slices of an object that a retry may find late. The zero value is ready for
// use.
type pendingSlices struct {
	waits waitList

	mu          sync.Mutex // also guards the fields second and winner of each request
	requests    []*pendingRequest
	directUntil time.Time // until then, the owning edge may still wait for a lost request
}

// A pendingRequest is an origin request without a response, or a response of the owning edge.
type pendingRequest struct {
	req    *http.Request      // nil for the latter
	opts   proxy.FetchOptions // of req
	span   rules.ByteRange
	sentAt time.Time
	cancel context.CancelCauseFunc

	second *secondRequest // nil until it is sent
	winner *http.Response // the first response that counts
}

// A secondRequest repeats a pendingRequest.
type secondRequest struct {
	cancel context.CancelFunc
	done   chan struct{}
}

var errOwnerStalled = fmt.Errorf("the owning edge has stalled: %w", store.ErrAbandoned)

// sendPending is sendFill for the request of p. It returns the response to the second request if that comes first. The
// caller must cancel the context of p.req when it has read the response.
func (c *Cache) sendPending(pending *pendingSlices, a *fillRequest, p *pendingRequest) (*http.Response, error) {
	req, opts := p.req, p.opts
	opts.Attempts = new(search.Attempts)
	if !c.canSendTwice(a) {
		return c.sendFill(a, req, opts)
	}
	ctx, cancel := context.WithCancelCause(req.Context())
	p.sentAt, p.cancel = time.Now(), cancel
	pending.add(p)
	res, err := c.sendFill(a, req.WithContext(ctx), opts)
	second := pending.remove(p)
	if second == nil {
		return res, err
	}
	if err == nil && !mayBeSuperseded(res) && pending.claim(p, res) {
		second.cancel()
	}
	<-second.done
	if p.winner == nil {
		return res, err
	}
	if p.winner != res {
		closeBody(res)
	}
	return p.winner, nil
}

// watchOwner lets a retry cancel the owning edge's response with the bytes of span, until stop is called.
func (s *pendingSlices) watchOwner(span rules.ByteRange, cancel context.CancelCauseFunc) (stop func()) {
	p := &pendingRequest{span: span, sentAt: time.Now(), cancel: cancel}
	s.add(p)
	return func() { s.remove(p) }
}

func (s *pendingSlices) isOwnerStalled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.directUntil)
}

func (s *pendingSlices) add(p *pendingRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, p)
}

// remove returns the second request of p, or nil if there is none.
func (s *pendingSlices) remove(p *pendingRequest) *secondRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = slices.DeleteFunc(s.requests, func(other *pendingRequest) bool { return other == p })
	return p.second
}

// claim makes res the response to p, unless that has one, and reports whether it did.
func (s *pendingSlices) claim(p *pendingRequest, res *http.Response) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.winner != nil {
		return false
	}
	p.winner = res
	return true
}

// forgetSecond lets the next retry repeat p.
func (s *pendingSlices) forgetSecond(p *pendingRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.second = nil
}

// read is r.Next for a viewer, whose wait for a slice may show that it has retried.
func (w *bodyWriter) read(r *store.Reader) (store.ReadResult, error) {
	if !w.object.meta.Load().Sliced {
		return r.Next(w.req.Context())
	}
	pending := &w.object.pending
	var wait *clientWait
	p, err := r.NextOrWait(w.req.Context(), func(offset int64) {
		var isRetry bool
		wait, isRetry = pending.waits.begin(clientIDOf(w.req), offset, time.Now())
		if isRetry {
			w.c.repeatLate(pending, offset)
		}
	})
	pending.waits.end(wait, err == nil)
	return p, err
}

// repeatLate is called when a retry waits for the byte at offset.
func (c *Cache) repeatLate(pending *pendingSlices, offset int64) {
	pending.mu.Lock()
	defer pending.mu.Unlock()
	for _, p := range pending.requests {
		isAwaited := p.span.From <= offset && offset < p.span.To
		if !isAwaited || p.second != nil || time.Since(p.sentAt) < retryDelay {
			continue
		}
		if p.req != nil {
			c.repeat(pending, p)
			continue
		}
		pending.directUntil = time.Now().Add(c.opt.Timeout)
		p.cancel(errOwnerStalled)
	}
}

// repeat sends the second request for p. pending.mu must be held.
func (c *Cache) repeat(pending *pendingSlices, p *pendingRequest) {
	ctx, cancel := context.WithCancel(p.req.Context())
	second := &secondRequest{cancel: cancel, done: make(chan struct{})}
	isSent := c.background.spawn(func() {
		defer close(second.done)
		res, err := c.sendSecond(p.req.Clone(ctx), p.opts)
		if err == nil && mayWin(res) && pending.claim(p, res) {
			p.cancel(nil)
			return
		}
		closeBody(res)
		if lacksRoom(err) {
			pending.forgetSecond(p)
		}
	})
	if isSent {
		p.second = second
	}
}

// sendSecond sends req once more, to one origin. The owning edge has had its time by now.
func (c *Cache) sendSecond(req *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
	opts.SharedKey = ""
	opts.Demand = new(proxy.Demand)
	opts.Attempts = new(search.Attempts)
	opts.Attempts.SetRepeat(true)
	return c.roundTrip(req, opts)
}
