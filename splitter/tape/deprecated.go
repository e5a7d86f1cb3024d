// Package tape forwards to splitter/internal/vod/rtspcache.
//
// Deprecated: This package is kept for compatibility and gets no new features.
package tape

import (
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/vod/rtspcache"
)

// Aliases of the types that moved.
type (
	Tape   = rtspcache.Recording
	Room   = rtspcache.Cache
	Viewer = rtspcache.Reader
	Dial   = rtspcache.DialFunc
)

// Errors that moved.
var (
	ErrNone    = rtspcache.ErrNotFound
	ErrChanged = rtspcache.ErrChanged
)

// NewRoom calls [rtspcache.New].
func NewRoom(size proxy.Bytes, window time.Duration, log *zap.Logger) *Room {
	return rtspcache.New(size, window, log)
}
