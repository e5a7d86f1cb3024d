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
	Reel   = playout.RTPAsset
	Piece  = playout.Segment
	Pieces = playout.SegmentLoader
	Spot   = playout.Position
	Room   = playout.MemoryBudget
	Taker  = playout.PacketSink
	Source = playout.RecordingSource
	Loose  = playout.TimedPacket
)

// Constants that moved.
const (
	Each = playout.RecordingSegmentDuration
	Most = playout.MaxBurst
)

// Errors that moved.
var (
	ErrEnd    = playout.ErrEnd
	ErrSilent = playout.ErrNoTracks
)

// New calls [playout.New].
func New(f *asset.Asset, name string, pieces Pieces) (*Reel, error) {
	return playout.New(f, name, pieces)
}

// Recorded calls [playout.NewRecording].
func Recorded(s *sdp.Session, lasts time.Duration, from Source, stands bool) *Reel {
	return playout.NewRecording(s, lasts, from, stands)
}

// NewRoom calls [playout.NewBudget].
func NewRoom(most int64) *Room {
	return playout.NewBudget(most)
}

// Count calls [playout.RecordingSegmentCount].
func Count(lasts time.Duration) int {
	return playout.RecordingSegmentCount(lasts)
}

// Bind calls [playout.NewSegment].
func Bind(all []Loose, video bool) *Piece {
	return playout.NewSegment(all, video)
}

// Restamp calls [playout.SetTimestamp].
func Restamp(pkt []byte, ticks uint32) {
	playout.SetTimestamp(pkt, ticks)
}

// Stamp calls [playout.TimestampAt].
func Stamp(at time.Time, rate int) uint32 {
	return playout.TimestampAt(at, rate)
}

// Moment calls [playout.TimeOfTimestamp].
func Moment(ts uint32, rate int, near time.Time) time.Time {
	return playout.TimeOfTimestamp(ts, rate, near)
}
