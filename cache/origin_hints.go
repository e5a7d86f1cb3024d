package cache

import (
	"sync/atomic"
	"time"
)

// learnedOriginBehavior holds what earlier responses have shown about the origin, such as the headers that it requires.
// Later fills adjust their requests accordingly.
type learnedOriginBehavior struct {
	required       *hashedKeyLRU[originRequiredHeaders] // by host and directory
	decodableUntil *hashedKeyLRU[time.Time]             // by key; see decodableOnlyTTL
	changed        *hashedKeyLRU[struct{}]              // keys invalidated by an unsafe request and not fetched since
	lastWarning    atomic.Int64                         // Unix time of the last warning by warnDroppedQuery
}

// maxHintKeys is the number of cache keys that learnedOriginBehavior remembers in each of its per-key tables.
const maxHintKeys = 4096

func newOriginHints() *learnedOriginBehavior {
	return &learnedOriginBehavior{
		required:       newHashedLRU[originRequiredHeaders](maxHintDirs),
		decodableUntil: newHashedLRU[time.Time](maxHintKeys),
		changed:        newHashedLRU[struct{}](maxHintKeys),
	}
}
