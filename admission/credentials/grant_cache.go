package credentials

import (
	"crypto/sha256"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	// maxCachedGrants is the size of the LRU table of a grantCache.
	maxCachedGrants = 4096
	// grantCacheTTL is the longest time that a grant is cached, and thus how long it can outlive a key that was removed
	// from a JWKS.
	grantCacheTTL = 5 * time.Minute
)

// A credentialKind separates the cache keys of different kinds of credentials.
type credentialKind byte

const (
	kindToken       credentialKind = 't'
	kindCertificate credentialKind = 'c'
)

// A grantCache caches the grants of verified tokens and certificates, keyed by a hash. Callers must still check that a
// cached grant covers the request.
type grantCache struct {
	mu    sync.Mutex
	lru   simplelru.LRUCache[[sha256.Size]byte, grantCacheEntry]
	epoch uint64 // incremented by clear
}

type grantCacheEntry struct {
	grant *Grant
	until time.Time
}

func newGrantCache() *grantCache {
	lru, _ := simplelru.NewLRU[[sha256.Size]byte, grantCacheEntry](maxCachedGrants, nil) // fails only for size 0
	return &grantCache{lru: lru}
}

// credentialHash returns the cache key of a credential. It does not allocate.
func credentialHash(k credentialKind, text string) (sum [sha256.Size]byte) {
	h := sha256.New()
	h.Write([]byte{byte(k)})
	var piece [512]byte
	for text != "" {
		n := copy(piece[:], text)
		h.Write(piece[:n])
		text = text[n:]
	}
	h.Sum(sum[:0])
	return sum
}

// get returns the cached grant, or nil. epoch changes whenever the cache is cleared; after a miss, the caller passes it
// to add.
func (c *grantCache) get(id [sha256.Size]byte, now time.Time) (g *Grant, epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.lru.Get(id)
	if !ok {
		return nil, c.epoch
	}
	if !now.Before(r.until) {
		c.lru.Remove(id)
		return nil, c.epoch
	}
	return r.grant, c.epoch
}

// add caches a grant, unless the cache has been cleared since get returned epoch. In that case the grant may have been
// verified with a revoked key.
func (c *grantCache) add(id [sha256.Size]byte, g *Grant, now time.Time, epoch uint64) {
	until := now.Add(grantCacheTTL)
	if !g.Until.IsZero() && g.Until.Before(until) {
		until = g.Until
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if epoch == c.epoch {
		c.lru.Add(id, grantCacheEntry{g, until})
	}
}

// clear empties the cache.
func (c *grantCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lru.Purge()
	c.epoch++
}

// len returns the number of cached entries.
func (c *grantCache) len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lru.Len()
}
