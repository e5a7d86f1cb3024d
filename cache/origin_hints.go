package cache

import (
	"sync/atomic"
	"time"
)

// learned is what is known of how origins want to be asked.
type originHints struct {
	required       *hashedLRU[requiredHeaders] // by host and folder: what they want to know of viewers
	decodableUntil *hashedLRU[time.Time]       // until when a key's playlist is asked for in codings that the edge can read
	changed        *hashedLRU[struct{}]        // keys that unsafe methods have changed, and nobody has asked for since
	lastWarning    atomic.Int64                // when operators were last told of tokens
}

// maxKeys bounds the keys of which something is remembered.
const maxHintKeys = 4096

func newOriginHints() *originHints {
	return &originHints{
		required:       newHashedLRU[requiredHeaders](maxHintDirs),
		decodableUntil: newHashedLRU[time.Time](maxHintKeys),
		changed:        newHashedLRU[struct{}](maxHintKeys),
	}
}
