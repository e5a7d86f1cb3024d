package cache

import (
	"sync/atomic"
	"time"
)

// learned is what is known of how origins want to be asked.
type learned struct {
	demands   *hashedLRU[demands]   // by host and folder: what they want to know of viewers
	textUntil *hashedLRU[time.Time] // until when a key's playlist is asked for in codings that the edge can read
	changed   *hashedLRU[struct{}]  // keys that unsafe methods have changed, and nobody has asked for since
	hinted    atomic.Int64          // when operators were last told of tokens
}

// maxKeys bounds the keys of which something is remembered.
const maxKeys = 4096

func newLearned() *learned {
	return &learned{
		demands:   newHashedLRU[demands](maxDemands),
		textUntil: newHashedLRU[time.Time](maxKeys),
		changed:   newHashedLRU[struct{}](maxKeys),
	}
}
