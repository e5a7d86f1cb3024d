// Package reel forwards to splitter/internal/vod/playout.
//
// Deprecated: This package is kept for compatibility and gets no new features.
package reel

import (
	"time"

	"weir/proxy/sdp"
	"weir/splitter/internal/vod/asset"
	"weir/splitter/internal/vod/playout"
)

// Aliases of the types that moved.
type (
	Reel   = playout.Reel
	Piece  = playout.Piece
	Pieces = playout.Pieces
	Spot   = playout.Spot
	Room   = playout.Room
	Taker  = playout.Taker
	Source = playout.Source
	Loose  = playout.Loose
)

// Constants that moved.
const (
	Each = playout.Each
	Most = playout.Most
)

// Errors that moved.
var (
	ErrEnd    = playout.ErrEnd
	ErrSilent = playout.ErrSilent
)

// New calls [playout.New].
func New(f *asset.Film, name string, pieces Pieces) (*Reel, error) {
	return playout.New(f, name, pieces)
}

// Recorded calls [playout.Recorded].
func Recorded(s *sdp.Session, lasts time.Duration, from Source, stands bool) *Reel {
	return playout.Recorded(s, lasts, from, stands)
}

// NewRoom calls [playout.NewRoom].
func NewRoom(most int64) *Room {
	return playout.NewRoom(most)
}

// Count calls [playout.Count].
func Count(lasts time.Duration) int {
	return playout.Count(lasts)
}

// Bind calls [playout.Bind].
func Bind(all []Loose, video bool) *Piece {
	return playout.Bind(all, video)
}

// Restamp calls [playout.Restamp].
func Restamp(pkt []byte, ticks uint32) {
	playout.Restamp(pkt, ticks)
}

// Stamp calls [playout.Stamp].
func Stamp(at time.Time, rate int) uint32 {
	return playout.Stamp(at, rate)
}

// Moment calls [playout.Moment].
func Moment(ts uint32, rate int, near time.Time) time.Time {
	return playout.Moment(ts, rate, near)
}
