package cache

import (
	"sync/atomic"
	"time"
)

// learnedOriginBehavior remembers how the next fills should be requested, based on earlier responses.
type learnedOriginBehavior struct {
	required       *hashedKeyLRU[originRequiredHeaders] // by host and directory
	decodableUntil *hashedKeyLRU[time.Time]             // by key; see decodableOnlyTTL
	changed        *hashedKeyLRU[struct{}]              // keys invalidated by an unsafe request and not fetched since
	lastWarning    atomic.Int64                         // Unix time of the last warning by warnDroppedQuery
}

// maxHintKeys bounds each table of hints per key.
const maxHintKeys = 4096

func newOriginHints() *learnedOriginBehavior {
	return &learnedOriginBehavior{
		required:       newHashedLRU[originRequiredHeaders](maxHintDirs),
		decodableUntil: newHashedLRU[time.Time](maxHintKeys),
		changed:        newHashedLRU[struct{}](maxHintKeys),
	}
}
