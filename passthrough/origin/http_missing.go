package origin

import (
	"net/http"
	"slices"
	"time"

	"weir/passthrough/internal/httpclient"
)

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
	if len(others) == 0 || !m.hasDir(s.pool, s.path, now) || !s.pool.budget.spend() {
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
	s.pool.budget.credit(1)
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
