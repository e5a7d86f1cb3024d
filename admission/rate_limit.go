package admission

import (
	"errors"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/time/rate"

	"weir/admission/addresses"
	"weir/proxy"
)

// maxRateBuckets bounds the per-client token buckets to 20 MB. An evicted client starts with a full bucket, which only
// helps an attacker with even more addresses.
const maxRateBuckets = 1 << 16

// A rateLimiter limits new viewers per second with token buckets, in total and per client. A nil rateLimiter has no
// limits.
type rateLimiter struct {
	perClient float64 // 0 means no limit

	mu      sync.Mutex    // makes checking and taking from both buckets atomic
	total   *rate.Limiter // nil means no limit
	clients simplelru.LRUCache[netip.Addr, *rate.Limiter]
}

// newRateLimiter returns nil if neither Options.Rate nor Options.ClientRate is set.
func newRateLimiter(o *Options) *rateLimiter {
	if o.Rate <= 0 && o.ClientRate <= 0 {
		return nil
	}
	r := &rateLimiter{perClient: o.ClientRate}
	if o.Rate > 0 {
		r.total = newBucket(o.Rate)
	}
	r.clients, _ = simplelru.NewLRU[netip.Addr, *rate.Limiter](maxRateBuckets, nil) // fails only for size 0
	return r
}

// newBucket returns a token bucket whose burst size is one second's worth.
func newBucket(perSecond float64) *rate.Limiter {
	perSecond = min(perSecond, 1e9) // package flag accepts "Inf"
	return rate.NewLimiter(rate.Limit(perSecond), max(1, int(perSecond)))
}

// take takes a token from both buckets for a new viewer. A refused viewer takes none and gets no bucket, so that
// refused clients cannot evict the buckets of admitted ones.
func (r *rateLimiter) take(a netip.Addr, now time.Time) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	c := addresses.Client(a)
	clientBucket, _ := r.clients.Get(c) // nil stands for a full bucket
	if err := r.checkBuckets(clientBucket, now); err != nil {
		return err
	}
	if clientBucket == nil && r.perClient > 0 {
		clientBucket = newBucket(r.perClient)
		r.clients.Add(c, clientBucket)
	}
	for _, l := range []*rate.Limiter{r.total, clientBucket} {
		if l != nil {
			l.AllowN(now, 1)
		}
	}
	return nil
}

// check returns a refusal if a new viewer from a would exceed a rate limit. Unlike take, it consumes no token.
func (r *rateLimiter) check(a netip.Addr, now time.Time) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	clientBucket, _ := r.clients.Get(addresses.Client(a))
	return r.checkBuckets(clientBucket, now)
}

func (r *rateLimiter) checkBuckets(clientBucket *rate.Limiter, now time.Time) error {
	all, each := tokenDelay(r.total, now), tokenDelay(clientBucket, now)
	wait, msg := all, "rate of new viewers exceeds -admission.rate"
	if each > all {
		wait, msg = each, "rate of new viewers exceeds -admission.client-rate"
	}
	if wait <= 0 {
		return nil
	}
	// Up to 50% jitter keeps refused clients from retrying all at once.
	return &proxy.Refusal{Reason: proxy.TooFast, RetryAfter: wait + rand.N(wait/2+1), Err: errors.New(msg)}
}

// tokenDelay returns the time until l has a token. It is zero or negative if one is available.
func tokenDelay(l *rate.Limiter, now time.Time) time.Duration {
	if l == nil {
		return 0
	}
	missing := 1 - l.TokensAt(now)
	return time.Duration(missing / float64(l.Limit()) * float64(time.Second))
}

// len returns the number of per-client buckets.
func (r *rateLimiter) len() int {
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.clients.Len()
}
