package credentials

import (
	"crypto/sha256"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy"
)

// maxHookAnswers is how many answers of each kind are remembered.
const maxHookResults = 4096

// A hookAnswer is shared, and changed by nobody.
type hookResult struct {
	grant   *Grant
	refusal *proxy.Refusal // nil for a yes
	expires time.Time      // as long as it is remembered
}

// result copies a refusal, to which others may add challenges.
func (a *hookResult) result() (*Grant, error) {
	if a.refusal != nil {
		no := *a.refusal
		return nil, &no
	}
	return a.grant, nil
}

// hookAnswers are those that are remembered. Each kind has its table: who tries
// out passwords does not make the hook forget whom it let in.
type hookCache struct {
	mu              sync.Mutex
	allowed, denied *simplelru.LRU[[sha256.Size]byte, *hookResult]
}

func newHookCache() *hookCache {
	table := func() *simplelru.LRU[[sha256.Size]byte, *hookResult] {
		t, err := simplelru.NewLRU[[sha256.Size]byte, *hookResult](maxHookResults, nil)
		if err != nil {
			panic("BUG: " + err.Error())
		}
		return t
	}
	return &hookCache{allowed: table(), denied: table()}
}

// get is nil if there is no answer that is fresh.
func (h *hookCache) get(sum [sha256.Size]byte, now time.Time) *hookResult {
	h.mu.Lock()
	defer h.mu.Unlock()
	a, ok := h.allowed.Get(sum)
	if !ok {
		a, ok = h.denied.Get(sum)
	}
	if !ok || !now.Before(a.expires) {
		return nil
	}
	return a
}

// add replaces what was answered to the same question before.
func (h *hookCache) add(sum [sha256.Size]byte, a *hookResult) {
	h.mu.Lock()
	defer h.mu.Unlock()
	to, other := h.allowed, h.denied
	if a.refusal != nil {
		to, other = h.denied, h.allowed
	}
	other.Remove(sum)
	to.Add(sum, a)
}

// trackingNames are parameters that say what a player has reached, or which
// advertisement somebody followed: no hook decides by them, and some differ for each
// segment. "utm_*" is a prefix. Names that tell viewers or streams apart never
// belong here: a yes for one value would be a yes for all.
var trackingParams = [...]string{
	"CMCD",   // CTA-5004
	"_HLS_*", // RFC 8216bis §6.2.5: low-latency HLS
	"utm_*", "fbclid", "gclid", "gclsrc", "dclid", "gbraid", "wbraid", "msclkid", "_ga", "_gl",
}

// withoutTracking is a query without the pairs of those names, as they stand there:
// what is written in another way stays.
func withoutTracking(query string) string {
	if !hasTracking(query) {
		return query
	}
	kept := make([]byte, 0, len(query))
	for pair := range strings.SplitSeq(query, "&") {
		if !isTracking(pair) {
			kept = append(append(kept, '&'), pair...)
		}
	}
	return strings.TrimPrefix(string(kept), "&")
}

// tracks reports whether there is any: mostly not.
func hasTracking(query string) bool {
	for pair := range strings.SplitSeq(query, "&") {
		if isTracking(pair) {
			return true
		}
	}
	return false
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
