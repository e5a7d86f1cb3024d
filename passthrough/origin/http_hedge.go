package origin

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/passthrough/health"
	"weir/passthrough/internal/download"
	"weir/passthrough/internal/httpclient"
	"weir/proxy"
)

// hedgePollInterval is how often a hedged request rechecks the retry budget, or an origin that lags or is down.
const hedgePollInterval = 250 * time.Millisecond

// A hedgedRequest sends a slow request to other origins while the first attempt continues. The first good response
// wins, and the other attempt is canceled. Only safe methods are hedged (RFC 9110 §9.2.1), and only within the pool's
// retry budget, because hedging adds load to origins that may already be overloaded. Hedging is free once the primary
// is known to be down.
type hedgedRequest struct {
	parent         *retryableRequest
	primary        *origin
	others         []*origin
	delay          time.Duration // hedging starts when the response headers of the primary are this late
	attemptTimeout time.Duration // header timeout for each hedge except the last
	blameAfter     time.Duration // the primary is not blamed for a delay shorter than this
	start          time.Time

	mu         sync.Mutex
	settled    bool
	done       chan struct{}   // closed when run returns; nil until it starts
	hedgeCtx   context.Context // context of the hedges; if one wins, it ends with the request
	primaryCtx context.Context // canceled when the primary attempt finishes

	cancelHedges, endPrimary context.CancelFunc

	won atomic.Bool // set by the first attempt with a good response

	// Written by run, and read by result after done is closed.
	log      originAttempts
	best     originResponse // the winning response
	fallback originResponse // best error response, such as a 404
}

// An originResponse is a response and the origin that sent it. The zero value means no response.
type originResponse struct {
	o   *origin
	res *http.Response
}

func (r originResponse) close() {
	if r.res != nil {
		r.res.Body.Close() //nolint:errcheck // the response is discarded
	}
}

// sendHedged sends the request to o and, if o is slow, also to the origins in others. If rr.fallback already holds a
// successful response with another version of the file, sendHedged tries only o and waits no longer than the dial
// timeout.
func (rr *retryableRequest) sendHedged(o *origin, others []*origin) (*origin, *http.Response, error) {
	if rr.fallback != nil && responseRank(rr.fallback) == rankSuccess {
		res, err := rr.attempt(o, httpclient.HeaderTimeout{Soft: rr.router.opts.Timeout})
		return o, res, err
	}
	h := rr.newHedge(o, others)
	if h == nil {
		res, err := rr.attempt(o, httpclient.HeaderTimeout{})
		return o, res, err
	}
	return h.result(rr.attempt(o, httpclient.HeaderTimeout{Soft: h.delay, OnExpiry: h.run, IsLast: len(others) == 0}))
}

// newHedge prepares a hedgedRequest. It returns nil if the request must not be hedged.
func (rr *retryableRequest) newHedge(o *origin, others []*origin) *hedgedRequest {
	if rr.pool == nil || !rr.body.IsEmpty() || rr.req.Header.Get("Upgrade") != "" {
		return nil
	}
	s, limit := rr.stream, rr.router.opts.Timeout
	late := o.headerLatency.StreamThreshold(limit)
	switch {
	case s == nil: // not a streaming request, so it may be slow by design
		late = o.headerLatency.Threshold(time.Hour)
	case s.IsBlocking() && s.TargetDuration() == 0:
		return nil
	case s.IsBlocking(): // a blocking reload is held for about one target duration
		late, limit = max(late, s.TargetDuration()*3/2), max(limit, 3*s.TargetDuration())
	}
	h := &hedgedRequest{
		parent: rr, primary: o, others: others, delay: late, attemptTimeout: limit, blameAfter: late, start: time.Now(),
	}
	if s.IsBlocking() {
		h.blameAfter = limit
	}
	return h
}

// begin starts hedging. It returns false if the primary attempt has already finished.
func (h *hedgedRequest) begin() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.settled {
		return false
	}
	h.done = make(chan struct{})
	h.hedgeCtx, h.cancelHedges = context.WithCancel(h.parent.req.Context())
	h.primaryCtx, h.endPrimary = context.WithCancel(h.hedgeCtx)
	return true
}

// run sends the request to the other origins in turn. A timer goroutine calls it when the primary (first) origin is
// slow. end is true if another origin responded first, so the caller must cancel the primary attempt. blamed is true if
// the delay should count as a failure of the primary origin; it is false if the other origin was slow too.
func (h *hedgedRequest) run() (end, blamed bool) {
	if !h.begin() {
		return false, false
	}
	defer close(h.done)
	defer proxy.Recover(h.parent.router.log, proxy.ScopeHTTP, nil) // the request keeps waiting for the first origin
	for o, isLast := range h.targets {
		w := httpclient.HeaderTimeout{Blameless: true}
		if !isLast {
			w.Soft = max(h.attemptTimeout, o.headerLatency.Threshold(time.Hour))
		}
		if len(h.log.tried) > 0 && h.parent.isExpired() || !h.awaitBudget() {
			break
		}
		began := time.Now()
		if res := h.send(o, w); res != nil {
			return h.commit(originResponse{o, res}),
				time.Since(h.start) >= max(h.blameAfter, httpclient.HedgeFactor*time.Since(began))
		}
	}
	if h.fallback.res == nil || h.parent.outwaits(h.fallback.res) {
		return false, false
	}
	return h.commit(h.awaitBetter()), false
}

// targets yields the origins to hedge at, and whether each is the last one at hand, which gets no timeout. If none of
// them responds, it waits for an origin to recover, so that a second failure does not hold the request until it times
// out.
func (h *hedgedRequest) targets(yield func(o *origin, isLast bool) bool) {
	others := h.parent.router.table.filterUsable(h.others)
	if len(others) == 0 && len(h.others) > 0 { // none is healthy, so try the best of the rest
		others = h.others[:1]
	}
	for i, o := range others {
		if !yield(o, i == len(others)-1) {
			return
		}
	}
	if h.fallback.res != nil {
		return
	}
	if o := h.awaitRecovery(); o != nil {
		yield(o, true)
	}
}

// awaitRecovery waits for a usable origin that has not been tried, or has been down since. It returns nil if the
// primary attempt finishes first.
func (h *hedgedRequest) awaitRecovery() *origin {
	table := h.parent.router.table
	q := selectionCriteria{protocol: httpProtocol, path: h.parent.req.URL.Path, avoid: []string{h.primary.name}}
	for _, o := range table.filterUsable(slices.Concat(h.parent.log.tried, h.log.tried)) {
		q.avoid = append(q.avoid, o.name)
	}
	for ok := h.primaryCtx.Err() == nil; ok; ok = proxy.Sleep(h.primaryCtx, hedgePollInterval) {
		if o := table.anyUsable(h.parent.pool, q); o != nil {
			return o
		}
	}
	return nil
}

// awaitBetter gives the primary time to send a better response than the fallback. Meanwhile it polls the fallback's
// origin, if that only lags behind the primary. It returns that origin's best response.
func (h *hedgedRequest) awaitBetter() originResponse {
	o, deadline := h.fallback.o, time.Now().Add(h.attemptTimeout)
	isLagging := h.parent.stream.IsExpectedAt(o.name)
	for isLagging && time.Until(deadline) > hedgePollInterval && proxy.Sleep(h.primaryCtx, hedgePollInterval) {
		if !h.parent.pool.budget.spend() {
			continue
		}
		if res := h.send(o, httpclient.HeaderTimeout{Soft: h.delay, Blameless: true}); res != nil {
			return originResponse{o, res}
		}
	}
	health.SleepUntil(h.primaryCtx, deadline)
	return h.fallback
}

// commit selects r, the response to a hedged request, as the one to serve. If the first origin's response has already
// been selected, commit closes r and returns false.
func (h *hedgedRequest) commit(r originResponse) bool {
	if h.won.Swap(true) {
		r.close()
		return false
	}
	h.best = r
	return true
}

// awaitBudget waits until the pool's retry budget allows a duplicate (hedged) request. It returns false if the first
// origin responds in the meantime.
func (h *hedgedRequest) awaitBudget() bool {
	for h.hedgeCtx.Err() == nil {
		gone := h.primaryCtx.Err() != nil || len(h.parent.router.table.filterUsable([]*origin{h.primary})) == 0
		if gone || h.parent.pool.budget.spend() {
			return true
		}
		health.SleepUntil(h.primaryCtx, time.Now().Add(hedgePollInterval))
	}
	return false
}

// send sends one hedge to o and returns the response if it is good. Otherwise it returns nil and keeps the best error
// response as the fallback.
func (h *hedgedRequest) send(o *origin, w httpclient.HeaderTimeout) *http.Response {
	out := h.parent.router.originRequest(h.parent.req, o).WithContext(h.hedgeCtx)
	out.Body = nil
	h.parent.stream.DropSkipDirective(o.name, out.URL)
	h.log.tried = append(h.log.tried, o)
	res, err := h.parent.send(o, out, w)
	switch {
	case err != nil:
		h.log.errs = append(h.log.errs, err)
	case shouldRetry(out, res):
		h.log.addResponse(o, res)
		res.Body.Close() //nolint:errcheck // the response is discarded
	case res.StatusCode < http.StatusBadRequest && !download.IsOtherVersion(out, res):
		return res
	case h.fallback.res != nil && responseRank(h.fallback.res) >= responseRank(res):
		res.Body.Close() //nolint:errcheck // the response is discarded
	default:
		h.fallback.close()
		h.fallback = originResponse{o, res}
	}
	return nil
}

// result takes the outcome of the request to the first origin, waits for any duplicate (hedged) requests to other
// origins, and returns the response to serve and its origin.
func (h *hedgedRequest) result(res *http.Response, err error) (*origin, *http.Response, error) {
	h.mu.Lock()
	h.settled = true
	idle := h.done == nil
	h.mu.Unlock()
	if idle {
		return h.primary, res, err
	}
	t := h.parent
	failed := err != nil || shouldRetry(t.req, res) ||
		res.StatusCode >= http.StatusBadRequest && download.IsOtherVersion(t.req, res)
	if !failed && !h.won.Swap(true) {
		h.cancelHedges()
	}
	h.endPrimary()
	<-h.done
	t.log.add(h.log)
	if h.best != h.fallback {
		h.fallback.close()
	}
	if h.best.res == nil {
		h.cancelHedges()
		return h.primary, res, err
	}
	if err == nil { // the primary responded too late and was canceled
		res.Body.Close() //nolint:errcheck // the response is discarded
	}
	t.router.metrics.hedged.Add(1)
	return h.best.o, h.best.res, nil
}
