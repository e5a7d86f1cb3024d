package credentials

import (
	"crypto/sha256"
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
