package cache

import (
	"sync/atomic"
	"time"
)

// originHints remembers how the next fills should be requested, based on earlier responses.
type originHints struct {
	required       *hashedLRU[requiredHeaders] // by host and directory
	decodableUntil *hashedLRU[time.Time]       // by key; see decodableOnlyTTL
	changed        *hashedLRU[struct{}]        // keys invalidated by an unsafe request and not fetched since
	lastWarning    atomic.Int64                // Unix time of the last warning by warnDroppedQuery
}

// maxHintKeys bounds each table of hints per key.
const maxHintKeys = 4096

func newOriginHints() *originHints {
	return &originHints{
		required:       newHashedLRU[requiredHeaders](maxHintDirs),
		decodableUntil: newHashedLRU[time.Time](maxHintKeys),
		changed:        newHashedLRU[struct{}](maxHintKeys),
	}
}
