package credentials

import (
	"crypto/sha256"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	// maxCachedPasswords is the size of each LRU table of a passwordCache.
	maxCachedPasswords = 4096
	// How long the results of password checks are cached. Each use of a correct password extends its cache entry, for
	// up to maxPasswordTTL in total. Active viewers therefore do not wait in the hash queue during a brute-force
	// attack.
	correctPasswordTTL, wrongPasswordTTL = 5 * time.Minute, 2 * time.Second
	maxPasswordTTL                       = time.Hour
)

// A passwordCache caches the results of password checks. Correct and wrong passwords have separate LRU tables, so that
// guessing cannot evict valid logins.
type passwordCache struct {
	mu      sync.Mutex
	correct simplelru.LRUCache[[sha256.Size]byte, *passwordCacheEntry]
	wrong   simplelru.LRUCache[[sha256.Size]byte, time.Time] // expiry times
}

// A passwordCacheEntry holds the expiry time of a cached correct password. Each use extends until, but never past
// deadline.
type passwordCacheEntry struct{ until, deadline time.Time }

func newPasswordCache() *passwordCache {
	k := &passwordCache{}
	// fails only for size 0
	k.correct, _ = simplelru.NewLRU[[sha256.Size]byte, *passwordCacheEntry](maxCachedPasswords, nil)
	k.wrong, _ = simplelru.NewLRU[[sha256.Size]byte, time.Time](maxCachedPasswords, nil)
	return k
}

// get returns the cached result for a login. ok is false if there is none.
func (c *passwordCache) get(id [sha256.Size]byte, now time.Time) (correct, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r, ok := c.correct.Get(id); ok && now.Before(r.until) {
		if r.until = now.Add(correctPasswordTTL); r.until.After(r.deadline) {
			r.until = r.deadline
		}
		return true, true
	}
	until, ok := c.wrong.Get(id)
	return false, ok && now.Before(until)
}

func (c *passwordCache) add(id [sha256.Size]byte, correct bool, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if correct {
		c.correct.Add(id, &passwordCacheEntry{now.Add(correctPasswordTTL), now.Add(maxPasswordTTL)})
		return
	}
	c.wrong.Add(id, now.Add(wrongPasswordTTL))
}

// len returns the number of cached entries.
func (c *passwordCache) len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.correct.Len() + c.wrong.Len()
}
