package cache

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/uplink"
)

// A player whose request is lost repeats it, and the origin then answers. At the edge, that retry would join the fill
// that waits for the lost request. It therefore causes a second origin request. The first one is kept, because the
// origin may only be slow, as a transcoder is.

// lateHeaderDelay is the wait for a header after which a viewer's request causes the second origin request. hls.js and
// Shaka Player retry after 10 s.
const lateHeaderDelay = 9 * time.Second

// wholeFile is the range of a request that every viewer of a fill waits for.
var wholeFile = rules.ByteRange{To: -1}

// pendingRequests are the origin requests of a fill, or for the slices of an object, that have no response yet. The
// zero value is ready for use.
type pendingRequests struct {
	mu       sync.Mutex // also guards the fields second and winner of each
	requests []*pendingRequest
}

// A pendingRequest is an origin request that several viewers may wait for.
type pendingRequest struct {
	req      *http.Request
	span     rules.ByteRange
	attempts *search.Attempts
	sentAt   time.Time
	cancel   context.CancelFunc

	second *secondRequest // nil until it is sent
	winner *http.Response // the first response that counts
}

// A secondRequest repeats a pendingRequest.
type secondRequest struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// canSendTwice reports whether a is for a manifest or a media file that the origin has no reason to hold back.
func (c *Cache) canSendTwice(a *fillRequest) bool {
	_, _, _, isBlocking := media.ParseBlockingReload(a.Key.Query)
	return !isBlocking && !a.IsDocument && !c.isDocumentURL(a.Key, a.Path)
}

// sendPending is sendFill for a request that is listed in pending until it has a response. It returns the response to
// the second request if that comes first. The caller must cancel the context of p.req when it has read the response.
func (c *Cache) sendPending(pending *pendingRequests, a *fillRequest, p *pendingRequest) (*http.Response, error) {
	if !c.canSendTwice(a) {
		return c.sendFill(a, p.req, p.attempts)
	}
	ctx, cancel := context.WithCancel(p.req.Context())
	p.sentAt, p.cancel = time.Now(), cancel
	pending.add(p)
	res, err := c.sendFill(a, p.req.WithContext(ctx), p.attempts)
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

// mayBeSuperseded reports whether res is an error with which a transcoder may drop a request in favor of a later one.
func mayBeSuperseded(res *http.Response) bool {
	code := res.StatusCode
	return code >= http.StatusInternalServerError || code == http.StatusConflict || code == http.StatusTooManyRequests
}

func (s *pendingRequests) add(p *pendingRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, p)
}

// remove returns the second request of p, or nil if there is none.
func (s *pendingRequests) remove(p *pendingRequest) *secondRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = slices.DeleteFunc(s.requests, func(other *pendingRequest) bool { return other == p })
	return p.second
}

// claim makes res the response to p, unless that has one, and reports whether it did.
func (s *pendingRequests) claim(p *pendingRequest, res *http.Response) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.winner != nil {
		return false
	}
	p.winner = res
	return true
}

// repeatLate is called when a viewer's request arrives for the bytes of span. It sends the second request for each
// pending one that is late, unless the origin is at its limit.
func (c *Cache) repeatLate(pending *pendingRequests, span rules.ByteRange) {
	for _, p := range pending.late(span) {
		if !p.attempts.IsAtLimit() {
			c.repeat(pending, p)
		}
	}
}

// late returns the late requests for bytes of span that have not been repeated.
func (s *pendingRequests) late(span rules.ByteRange) (late []*pendingRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.requests {
		if p.second == nil && time.Since(p.sentAt) >= lateHeaderDelay && overlaps(p.span, span) {
			late = append(late, p)
		}
	}
	return late
}

// overlaps reports whether two ranges share a byte. A To of -1 is the end of the file.
func overlaps(a, b rules.ByteRange) bool {
	endsBefore := func(a, b rules.ByteRange) bool { return a.To >= 0 && a.To <= b.From }
	return !endsBefore(a, b) && !endsBefore(b, a)
}

// repeat sends the second request for p, unless that has been sent or is no longer needed.
func (c *Cache) repeat(pending *pendingRequests, p *pendingRequest) {
	pending.mu.Lock()
	defer pending.mu.Unlock()
	if p.second != nil || !slices.Contains(pending.requests, p) {
		return
	}
	ctx, cancel := context.WithCancel(p.req.Context())
	second := &secondRequest{cancel: cancel, done: make(chan struct{})}
	isSent := c.background.spawn(func() {
		defer close(second.done)
		res := c.sendSecond(ctx, p.req)
		if res != nil && pending.claim(p, res) {
			p.cancel()
			return
		}
		closeBody(res)
	})
	if isSent {
		p.second = second
	}
}

// sendSecond sends req once more, to one origin. It returns nil unless the status is 2xx or 304, since an origin that
// is busy with the first request may refuse another. The owning edge has had its time by now.
func (c *Cache) sendSecond(ctx context.Context, req *http.Request) *http.Response {
	attempts := new(search.Attempts)
	attempts.Reserve(maxReserve)
	attempts.DoubtLack(true)
	ctx = uplink.WithDemand(proxy.WithSharedKey(ctx, ""), new(uplink.Demand))
	res, err := c.roundTrip(req.Clone(ctx), attempts)
	if err != nil {
		return nil
	}
	if res.StatusCode/100 != 2 && res.StatusCode != http.StatusNotModified {
		closeBody(res)
		return nil
	}
	return res
}

// maxReserve leaves a request no attempts at further origins.
const maxReserve = 1 << 30

// cancelSecond cancels the second requests that have no response yet, and reports whether there were any.
func (s *pendingRequests) cancelSecond() (wasPending bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.requests {
		if p.second != nil && p.winner == nil && !proxy.IsClosed(p.second.done) {
			p.second.cancel()
			wasPending = true
		}
	}
	return wasPending
}
