package origin

import (
	"net/http"
	"slices"
	"time"
)

const (
	// missRate and missShare bound how many requests are asked of a second origin
	// because the first has not what does not exist, or says nothing: so many in a
	// second, and that part of all requests for streams. What is found costs
	// nothing. Too little lets viewers see a 404 while one origin lags behind. Too
	// much lets invented names cost two requests each, and origins that are slow
	// because they are busy become busier.
	retryRate  = 10.0
	retryRatio = 0.1
	retryBurst = 20.0
)

// A budget is what a pool may spend on asking twice. The streamMemory's lock
// guards it.
type retryBudget struct {
	tokens float64
	at     time.Time
}

// refill adds what time has brought.
func (u *retryBudget) refill(now time.Time) {
	u.tokens = min(retryBurst, u.tokens+retryRate*max(0, now.Sub(u.at).Seconds()))
	u.at = now
}

// of returns a pool's budget, which is full at first; mu is held.
func (*streamTracker) budgetOf(p *pool, now time.Time) *retryBudget {
	u := &p.budget
	if u.at.IsZero() {
		u.tokens, u.at = retryBurst, now
	}
	u.refill(now)
	return u
}

// earn adds a request's share.
func (m *streamTracker) earn(p *pool, now time.Time) { m.credit(p, retryRatio, now) }

// give adds to a pool's budget.
func (m *streamTracker) credit(p *pool, n float64, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	u := m.budgetOf(p, now)
	u.tokens = min(retryBurst, u.tokens+n)
}

// spend takes one from a pool's budget.
func (m *streamTracker) spend(p *pool, now time.Time) (ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	u := m.budgetOf(p, now)
	if ok = u.tokens >= 1; ok {
		u.tokens--
	}
	return ok
}

// missed reports whether an origin says that it does not have what it was asked
// for.
func (b *Balancer) isNotFound(res *http.Response) bool {
	return res.StatusCode == http.StatusNotFound || res.StatusCode == http.StatusGone
}

// lookElsewhere asks one other origin for what o does not have, if there may be
// such a thing: origins lag behind each other, and one that has just started has
// nothing of the past. If the other does not have it either, what o said counts.
// That an origin lacks something is not held against it.
func (rr *retryRequest) retryMissing(o *origin, res *http.Response, origins []*origin) (*origin, *http.Response) {
	s, m, now := rr.stream, rr.b.streams, time.Now()
	others := rr.untried(rr.b.filterUsable(origins), 1)
	if len(others) == 0 || !m.hasDir(s.pool, s.path, now) || !m.spend(s.pool, now) {
		return o, res
	}
	m.sought.Add(1)
	found, err := rr.sendExtra(others[0])
	if err != nil {
		return o, res
	}
	if found.StatusCode >= http.StatusBadRequest {
		found.Body.Close() //nolint:errcheck // nobody reads it
		return o, res
	}
	m.found.Add(1)
	m.credit(s.pool, 1, time.Now())
	res.Body.Close() //nolint:errcheck // nobody reads it
	return others[0], found
}

// unasked returns the first most of origins that have not been asked yet.
func (rr *retryRequest) untried(origins []*origin, limit int) []*origin {
	fresh := slices.DeleteFunc(slices.Clone(origins), func(o *origin) bool { return slices.Contains(rr.log.tried, o) })
	return fresh[:min(limit, len(fresh))]
}

// aside asks an origin while there is an answer already: nobody waits for it
// longer than for a dial, unless the answer may be held back on purpose.
func (rr *retryRequest) sendExtra(o *origin) (*http.Response, error) {
	rr.timeout = headerTimeout{soft: rr.b.opts.Timeout}
	if rr.stream.blocking {
		rr.timeout.soft = maxStallTimeout
	}
	return rr.attempt(o)
}
