package origin

import (
	"net/http"
	"slices"
	"time"

	"weir/passthrough/internal/httpclient"
)

const (
	// The retry budget limits duplicate requests: retries of missing files, and hedges. It gains retryRate tokens per
	// second and retryRatio tokens per request, and holds at most retryBurst. A retry that finds the file gets its
	// token back. With a smaller budget, viewers see 404s while one origin lags. With a larger one, requests for
	// nonexistent files cost double, and overloaded origins get more load.
	retryRate  = 10.0
	retryRatio = 0.1
	retryBurst = 20.0
)

// A retryBudget is a token bucket that limits a pool's duplicate requests. httpStreamTracker.mu guards it.
type retryBudget struct {
	tokens float64
	at     time.Time
}

// refill adds the tokens that have accrued since the last call.
func (b *retryBudget) refill(now time.Time) {
	b.tokens = min(retryBurst, b.tokens+retryRate*max(0, now.Sub(b.at).Seconds()))
	b.at = now
}

// budgetOf returns the pool's refilled budget, which starts out full. httpStreamTracker.mu must be held.
func (*httpStreamTracker) budgetOf(p *pool, now time.Time) *retryBudget {
	u := &p.budget
	if u.at.IsZero() {
		u.tokens, u.at = retryBurst, now
	}
	u.refill(now)
	return u
}

// earn adds retryRatio tokens to the retry budget of p. It is called for each regular request.
func (t *httpStreamTracker) earn(p *pool, now time.Time) { t.credit(p, retryRatio, now) }

// credit adds n tokens to the retry budget of p.
func (t *httpStreamTracker) credit(p *pool, n float64, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.budgetOf(p, now)
	u.tokens = min(retryBurst, u.tokens+n)
}

// spend takes one token from the retry budget of p, and reports whether there was one.
func (t *httpStreamTracker) spend(p *pool, now time.Time) (ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.budgetOf(p, now)
	if ok = u.tokens >= 1; ok {
		u.tokens--
	}
	return ok
}

// isNotFound reports whether res has status 404 or 410.
func (b *Balancer) isNotFound(res *http.Response) bool {
	return res.StatusCode == http.StatusNotFound || res.StatusCode == http.StatusGone
}

// retryMissing tries one other origin after o has responded with 404 or 410, because origins lag behind each other and
// a restarted one has no old segments. It does so only if a request in the same or a sibling directory succeeded
// recently and the retry budget allows it. If the retry fails too, it returns o and res. A missing file does not count
// against an origin's health.
func (rr *retryableRequest) retryMissing(o *origin, res *http.Response, origins []*origin) (*origin, *http.Response) {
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
		found.Body.Close() //nolint:errcheck // the response is discarded
		return o, res
	}
	m.found.Add(1)
	m.credit(s.pool, 1, time.Now())
	res.Body.Close() //nolint:errcheck // the response is discarded
	return others[0], found
}

// untried returns up to limit origins that this request has not tried yet.
func (rr *retryableRequest) untried(origins []*origin, limit int) []*origin {
	fresh := slices.DeleteFunc(slices.Clone(origins), func(o *origin) bool { return slices.Contains(rr.log.tried, o) })
	return fresh[:min(limit, len(fresh))]
}

// sendExtra repeats the request at o after another origin has given a poor response, such as a 404 or a stale playlist.
// That response can still be served, so sendExtra waits only as long as the dial timeout, or longer for an LL-HLS
// blocking playlist reload.
func (rr *retryableRequest) sendExtra(o *origin) (*http.Response, error) {
	rr.timeout = httpclient.HeaderTimeout{Soft: rr.b.opts.Timeout}
	if rr.stream.blocking {
		rr.timeout.Soft = httpclient.MaxStallTimeout
	}
	return rr.attempt(o)
}
