package cache

import (
	"sync"
	"sync/atomic"
	"time"
)

// learnedOriginBehavior holds what earlier responses have shown about the origin, such as the headers that it requires.
// Later fills adjust their requests accordingly.
type learnedOriginBehavior struct {
	required       *hashedKeyLRU[string, originRequiredHeaders] // by host and directory
	decodableUntil *hashedKeyLRU[string, time.Time]             // by key; see decodableOnlyTTL
	changed        *hashedKeyLRU[string, struct{}]              // keys not fetched since an unsafe request changed them
	cors           *hashedKeyLRU[corsGrantScope, *corsProbe]
	corsMu         sync.Mutex   // held while a probe is added to cors
	corsProbes     atomic.Int32 // in flight
	lastWarning    atomic.Int64 // Unix time of the last warning by warnDroppedQuery
}

// maxHintKeys is the number of cache keys that learnedOriginBehavior remembers in each of its per-key tables.
const maxHintKeys = 4096

func newOriginHints() *learnedOriginBehavior {
	return &learnedOriginBehavior{
		required:       newHashedLRU[string, originRequiredHeaders](maxHintDirs),
		decodableUntil: newHashedLRU[string, time.Time](maxHintKeys),
		changed:        newHashedLRU[string, struct{}](maxHintKeys),
		cors:           newHashedLRU[corsGrantScope, *corsProbe](maxHintKeys),
	}
}
