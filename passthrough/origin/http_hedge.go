package origin

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
)

const (
	// leastLate is how long an origin may be silent at least before it counts as
	// late, and lateTimes how much longer than it usually is. Too little asks two
	// origins where one has a hiccup; too much lets viewers wait for one that has
	// stopped.
	minHedgeDelay = time.Second
	hedgeFactor   = 5
	// payAgain is how often a request that the budget had no room for looks again.
	budgetPollInterval = 250 * time.Millisecond
)

// A usual is how long something has taken lately: what takes longer counts at
// once, and is forgotten in the course of some dozens that took less. It is
// approximate where many note at the same time.
type latencyEstimate struct{ ns atomic.Int64 }

func (e *latencyEstimate) observe(d time.Duration) {
	old := e.ns.Load()
	e.ns.Store(max(int64(d), old-old/32))
}

// late is how long it may take, from leastLate to most.
func (e *latencyEstimate) threshold(limit time.Duration) time.Duration {
	return min(max(minHedgeDelay, hedgeFactor*time.Duration(e.ns.Load())), limit)
}

// A hedge asks other origins for what one is late with, while that is still
// waited for: the first answer is taken, and the other broken off. Only what is
// safe is asked twice (RFC 9110 §9.2.1), and only as far as the pool's budget goes,
// for origins that are late because they are busy would become busier. One that
// has been found out to be gone meanwhile costs nothing.
type hedgedRequest struct {
	parent         *retryRequest
	primary        *origin
	others         []*origin
	attemptTimeout time.Duration // how long another may be silent while there is one more
	blameAfter     time.Duration // for how long the late one may be silent at least without blame
	start          time.Time

	mu         sync.Mutex
	settled    bool
	done       chan struct{} // closed when run is done; nil while it has not begun
	hedgeCtx   cancelScope   // of what is asked of others; if they win it ends with the request's
	primaryCtx cancelScope   // until the late one has failed

	won atomic.Bool // by the first origin to have an answer

	// For result, once run is done.
	log      attemptLog
	best     originResponse // the one that has won
	fallback originResponse // of one that has nothing, and says so
}

// A term is a time that can be ended.
type cancelScope struct {
	ctx    context.Context
	cancel context.CancelFunc
}

func newCancelScope(within context.Context) cancelScope {
	ctx, end := context.WithCancel(within)
	return cancelScope{ctx, end}
}

// A reply is an answer and whose it is; the zero reply is none.
type originResponse struct {
	o   *origin
	res *http.Response
}

func (r originResponse) close() {
	if r.res != nil {
		r.res.Body.Close() //nolint:errcheck // nobody reads it
	}
}

// hedged asks an origin, and others while it is late. Where there is a file already, though not the
// one that is read, each has as long as a dial.
func (rr *retryRequest) sendHedged(o *origin, others []*origin) (*origin, *http.Response, error) {
	if rr.fallback != nil && responseRank(rr.fallback) == rankSuccess {
		rr.timeout = headerTimeout{soft: rr.b.opts.Timeout}
		res, err := rr.attempt(o)
		return o, res, err
	}
	h := rr.newHedge(o, others)
	if h == nil {
		rr.timeout = headerTimeout{}
		res, err := rr.attempt(o)
		return o, res, err
	}
	res, err := rr.attempt(o)
	return h.result(res, err)
}

// hedge sets the wait for o; nil if nobody else may be asked meanwhile.
func (rr *retryRequest) newHedge(o *origin, others []*origin) *hedgedRequest {
	if rr.pool == nil || len(others) == 0 || !rr.body.isEmpty() || rr.req.Header.Get("Upgrade") != "" {
		return nil
	}
	s, limit := rr.stream, rr.b.opts.Timeout
	late := o.headerLatency.threshold(limit)
	switch {
	case s == nil: // it may be any kind of service, and be meant to take its time
		late = o.headerLatency.threshold(time.Hour)
	case s.blocking && s.progress.target == 0:
		return nil
	case s.blocking: // held back until there is something new, for about a target duration
		late, limit = max(late, s.progress.target*3/2), max(limit, 3*s.progress.target)
	}
	h := &hedgedRequest{parent: rr, primary: o, others: others, attemptTimeout: limit, blameAfter: late, start: time.Now()}
	if s != nil && s.blocking {
		h.blameAfter = limit
	}
	rr.timeout = headerTimeout{soft: late, onExpiry: h.run}
	return h
}

// begin reports whether there is still somebody who waits.
func (h *hedgedRequest) begin() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.settled {
		return false
	}
	h.done = make(chan struct{})
	h.hedgeCtx = newCancelScope(h.parent.req.Context())
	h.primaryCtx = newCancelScope(h.hedgeCtx.ctx)
	return true
}

// run is called when the origin is late, on a goroutine of its own. It reports
// whether another has answered, so that the late one is broken off, and whether that is its
// own fault: not if the other has taken its time, too.
func (h *hedgedRequest) run() (end, blamed bool) {
	if !h.begin() {
		return false, false
	}
	defer close(h.done)
	defer proxy.Recover(h.parent.b.log, proxy.ScopeHTTP, nil) // the request keeps waiting for the first origin
	others := h.parent.b.filterUsable(h.others)
	if len(others) == 0 { // nobody is known to be well: the best of the rest
		others = h.others[:1]
	}
	for i, o := range others {
		w := headerTimeout{blameless: true}
		if i < len(others)-1 { // else there is nobody else
			w.soft = max(h.attemptTimeout, o.headerLatency.threshold(time.Hour))
		}
		if i > 0 && h.parent.isExpired() || !h.awaitBudget() {
			break
		}
		began := time.Now()
		if res := h.send(o, w); res != nil {
			return h.commit(originResponse{o, res}), time.Since(h.start) >= max(h.blameAfter, hedgeFactor*time.Since(began))
		}
	}
	if h.fallback.res == nil {
		return false, false
	}
	health.SleepUntil(h.primaryCtx.ctx, time.Now().Add(h.attemptTimeout)) // what the late one says may be better
	return h.commit(h.fallback), false
}

// wins gives the request an answer, unless the late one was first.
func (h *hedgedRequest) commit(r originResponse) bool {
	if h.won.Swap(true) {
		r.close()
		return false
	}
	h.best = r
	return true
}

// pay waits until another origin may be asked; false if the late one has answered.
func (h *hedgedRequest) awaitBudget() bool {
	for h.hedgeCtx.ctx.Err() == nil {
		gone := h.primaryCtx.ctx.Err() != nil || len(h.parent.b.filterUsable([]*origin{h.primary})) == 0
		if gone || h.parent.b.streams.spend(h.parent.pool, time.Now()) {
			return true
		}
		health.SleepUntil(h.primaryCtx.ctx, time.Now().Add(budgetPollInterval))
	}
	return false
}

// ask returns o's answer, nil if it is not good: an error is kept for want of a better one.
func (h *hedgedRequest) send(o *origin, w headerTimeout) *http.Response {
	out := h.parent.b.originRequest(h.parent.req, o).WithContext(h.hedgeCtx.ctx)
	out.Body = nil
	h.parent.dropSkipDirective(o, out)
	h.log.tried = append(h.log.tried, o)
	res, err := h.parent.send(o, out, w)
	switch {
	case err != nil:
		h.log.errs = append(h.log.errs, err)
	case shouldRetry(out, res):
		h.log.failed = append(h.log.failed, o)
		res.Body.Close() //nolint:errcheck // nobody reads it
	case res.StatusCode < http.StatusBadRequest && !isOtherVersion(out, res):
		return res
	case h.fallback.res != nil && responseRank(h.fallback.res) >= responseRank(res):
		res.Body.Close() //nolint:errcheck // nobody reads it
	default:
		h.fallback.close()
		h.fallback = originResponse{o, res}
	}
	return nil
}

// result returns the origin that has answered, now that the late one has, or has failed, or
// has been broken off.
func (h *hedgedRequest) result(res *http.Response, err error) (*origin, *http.Response, error) {
	h.mu.Lock()
	h.settled = true
	idle := h.done == nil
	h.mu.Unlock()
	if idle {
		return h.primary, res, err
	}
	t := h.parent
	poor := err != nil || shouldRetry(t.req, res) || res.StatusCode >= http.StatusBadRequest && isOtherVersion(t.req, res)
	if !poor && !h.won.Swap(true) {
		h.hedgeCtx.cancel()
	}
	h.primaryCtx.cancel()
	<-h.done
	t.log.add(h.log)
	if h.best != h.fallback {
		h.fallback.close()
	}
	if h.best.res == nil {
		h.hedgeCtx.cancel()
		return h.primary, res, err
	}
	if err == nil { // too late: its body is broken off
		res.Body.Close() //nolint:errcheck // nobody reads it
	}
	t.b.streams.hedged.Add(1)
	return h.best.o, h.best.res, nil
}
