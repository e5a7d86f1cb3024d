package credentials

import (
	"crypto/sha256"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy"
	"weir/proxy/traffic/httprule"
)

const (
	// maxHookResults is the number of cached approvals, and the number of cached denials.
	maxHookResults = 4096
	// maxVetoResults is that of the answers that let an approval stand. Each has several, but without a grant.
	maxVetoResults = 8 * maxHookResults
)

// A hookResult is a decision of the auth hook. It is shared and must not be modified.
type hookResult struct {
	grant   *Grant
	refusal *proxy.Refusal // nil for an approval
	expires time.Time      // zero if it is not to be cached

	confirms bool // see hookRequest.toCache
}

// result returns the grant if the auth hook allowed the viewer. Otherwise it returns a copy of the refusal, so that
// callers can add WWW-Authenticate challenges to it.
func (r *hookResult) result() (*Grant, error) {
	if r.refusal != nil {
		no := *r.refusal
		return nil, &no
	}
	return r.grant, nil
}

// A hookCache caches hook results. Approvals and denials have separate LRU tables, so that password guessing cannot
// evict admitted viewers.
type hookCache struct {
	mu                          sync.Mutex
	allowed, denied, confirming simplelru.LRUCache[[sha256.Size]byte, *hookResult]
}

func newHookCache() *hookCache {
	allowed, _ := simplelru.NewLRU[[sha256.Size]byte, *hookResult](maxHookResults, nil) // fails only for size 0
	denied, _ := simplelru.NewLRU[[sha256.Size]byte, *hookResult](maxHookResults, nil)
	confirming, _ := simplelru.NewLRU[[sha256.Size]byte, *hookResult](maxVetoResults, nil)
	return &hookCache{allowed: allowed, denied: denied, confirming: confirming}
}

// get returns the cached result, or nil if there is none or it has expired.
func (h *hookCache) get(sum [sha256.Size]byte, now time.Time) *hookResult {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, table := range [...]simplelru.LRUCache[[sha256.Size]byte, *hookResult]{h.allowed, h.confirming, h.denied} {
		if a, ok := table.Get(sum); ok && now.Before(a.expires) {
			return a
		}
	}
	return nil
}

// add caches a result, replacing any earlier one for the same key.
func (h *hookCache) add(sum [sha256.Size]byte, a *hookResult) {
	h.mu.Lock()
	defer h.mu.Unlock()
	to, other := h.allowed, h.denied
	if a.confirms {
		to = h.confirming
	} else if a.refusal != nil {
		to, other = h.denied, h.allowed
	}
	other.Remove(sum)
	to.Add(sum, a)
}

// trackingParams do not affect authorization, and some change with every segment.
var trackingParams = (httprule.Directive | httprule.PlayerState | httprule.Campaign).Names()

// withoutTracking returns query without its trackingParams. Names are matched without decoding.
func withoutTracking(query string) string {
	for pair := range strings.SplitSeq(query, "&") {
		if isTracking(pair) { // other queries need no allocation
			return strings.Join(slices.DeleteFunc(strings.Split(query, "&"), isTracking), "&")
		}
	}
	return query
}

func isTracking(pair string) bool {
	name, _, _ := strings.Cut(pair, "=")
	for _, t := range trackingParams {
		if prefix, is := strings.CutSuffix(t, "*"); is && strings.HasPrefix(name, prefix) || t == name {
			return true
		}
	}
	return false
}
