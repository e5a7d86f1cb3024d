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
	Tape   = rtspcache.Tape
	Room   = rtspcache.Room
	Viewer = rtspcache.Viewer
	Dial   = rtspcache.Dial
)

// Errors that moved.
var (
	ErrNone    = rtspcache.ErrNone
	ErrChanged = rtspcache.ErrChanged
)

// NewRoom calls [rtspcache.NewRoom].
func NewRoom(size proxy.Bytes, window time.Duration, log *zap.Logger) *Room {
	return rtspcache.NewRoom(size, window, log)
}
