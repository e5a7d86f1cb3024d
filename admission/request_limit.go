package admission

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"weir/admission/addresses"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/sys/hashlru"
	"weir/proxy/traffic/httprule"
)

// maxRequestBuckets bounds a requestLimiter to about 20 MB. An evicted client starts with a full bucket.
const maxRequestBuckets = 1 << 17

// A requestLimiter applies the rule option rate, with a token bucket for each client and limit.
type requestLimiter struct {
	mu      sync.Mutex // makes taking a token atomic
	buckets *hashlru.Map[requestBucketKey, *rate.Limiter]
}

type requestBucketKey struct {
	client netip.Addr
	limit  httprule.Limit
	// isDoubtful is set if the address may be forged. Such requests cannot use up the rate of its true client.
	isDoubtful bool
}

func newRequestLimiter() *requestLimiter {
	return &requestLimiter{buckets: hashlru.New[requestBucketKey, *rate.Limiter](maxRequestBuckets)}
}

// take counts a request, or returns the time until one is allowed.
func (l *requestLimiter) take(key requestBucketKey, now time.Time) (wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	bucket, ok := l.buckets.Get(key)
	if !ok {
		bucket = rate.NewLimiter(rate.Limit(key.limit.PerSecond()), key.limit.Burst())
		l.buckets.Add(key, bucket)
	}
	if bucket.AllowN(now, 1) {
		return 0
	}
	return max(tokenDelay(bucket, now), time.Nanosecond)
}

// checkRequestRate returns a refusal if an HTTP request exceeds the rate of its path. If proxy headers disagree about
// the address, it counts for both.
func (g *Gate) checkRequestRate(v *proxy.Viewer, now time.Time) error {
	if v.Protocol != "http" || g.o.rules == nil {
		return nil
	}
	limit := g.o.rules().LimitOf(v.Path)
	if limit == nil {
		return nil
	}
	key := requestBucketKey{addresses.Client(v.Addr.Addr()), *limit, v.Otherwise != nil}
	wait := g.requests.take(key, now)
	if wait == 0 && key.isDoubtful {
		key.client = addresses.Client(*v.Otherwise)
		wait = g.requests.take(key, now)
	}
	if wait == 0 {
		return nil
	}
	return &proxy.Refusal{
		Reason: proxy.TooFast, RetryAfter: wait, Err: outcome.AdmissionError("requests exceed the rate of a rule"),
	}
}
