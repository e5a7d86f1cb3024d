package credentials

import (
	"crypto/sha256"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	// maxKnownPasswords is how many of each kind are remembered, the ones used last.
	maxCachedPasswords = 4096
	// knownRight and knownWrong are for how long they are. Each use of a right one makes
	// that anew, up to knownLongest since it was verified: who keeps coming does not wait
	// behind those who try passwords out.
	correctPasswordTTL, wrongPasswordTTL = 5 * time.Minute, 2 * time.Second
	maxPasswordTTL                       = time.Hour
)

// knownPasswords remembers which were right and which were wrong. Each kind has
// its table: who tries passwords out pushes nobody out.
type passwordCache struct {
	mu      sync.Mutex
	correct *simplelru.LRU[[sha256.Size]byte, *passwordCacheEntry]
	wrong   *simplelru.LRU[[sha256.Size]byte, time.Time] // until when
}

// A rightPassword is known until a time, which moves, but not beyond last.
type passwordCacheEntry struct{ until, deadline time.Time }

func newPasswordCache() *passwordCache {
	k := &passwordCache{}
	k.correct, _ = simplelru.NewLRU[[sha256.Size]byte, *passwordCacheEntry](maxCachedPasswords, nil) // fails only for a size of 0
	k.wrong, _ = simplelru.NewLRU[[sha256.Size]byte, time.Time](maxCachedPasswords, nil)
	return k
}

// get reports whether a password is right, if that is known.
func (k *passwordCache) get(id [sha256.Size]byte, now time.Time) (correct, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if r, ok := k.correct.Get(id); ok && now.Before(r.until) {
		if r.until = now.Add(correctPasswordTTL); r.until.After(r.deadline) {
			r.until = r.deadline
		}
		return true, true
	}
	until, ok := k.wrong.Get(id)
	return false, ok && now.Before(until)
}

func (k *passwordCache) add(id [sha256.Size]byte, correct bool, now time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if correct {
		k.correct.Add(id, &passwordCacheEntry{now.Add(correctPasswordTTL), now.Add(maxPasswordTTL)})
		return
	}
	k.wrong.Add(id, now.Add(wrongPasswordTTL))
}

// len is how many are remembered.
func (k *passwordCache) len() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.correct.Len() + k.wrong.Len()
}
