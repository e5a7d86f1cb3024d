package hls

import (
	"context"
	"time"
)

// Answer is the former name of Response.
//
// Deprecated: Use [Response].
type Answer = Response

// Terms is the former name of PlaylistContinuity.
//
// Deprecated: Use [PlaylistContinuity].
type Terms = PlaylistContinuity

// ParseTerms is the former name of ParseContinuity.
//
// Deprecated: Use [ParseContinuity].
func ParseTerms(text string) (t PlaylistContinuity, err error) { return ParseContinuity(text) }

// Terms is the former name of PlaylistContinuity.
//
// Deprecated: Use [Muxer.Continuity].
func (m *Muxer) Terms() PlaylistContinuity { return m.Continuity() }

// Follow is the former name of WaitSegment.
//
// Deprecated: Use [Muxer.WaitSegment].
func (m *Muxer) Follow(ctx context.Context, number int64) error {
	return m.WaitSegment(ctx, number)
}

// IsSound is the former name of IsPackedAudio.
//
// Deprecated: Use [IsPackedAudio].
func IsSound(name string) bool { return IsPackedAudio(name) }

// ErrOver is the former name of ErrEnded.
//
// Deprecated: Use [ErrEnded].
var ErrOver = ErrEnded

// ErrLate is the former name of ErrTimeout.
//
// Deprecated: Use [ErrTimeout].
var ErrLate = ErrTimeout

// ErrNone is the former name of ErrNotFound.
//
// Deprecated: Use [ErrNotFound].
var ErrNone = ErrNotFound

// Low is the former name of LowLatencyPlaylist.
//
// Deprecated: Use [LowLatencyPlaylist].
const Low = LowLatencyPlaylist

// Plain is the former name of StandardPlaylist.
//
// Deprecated: Use [StandardPlaylist].
const Plain = StandardPlaylist

// Target is the former name of TargetDuration.
//
// Deprecated: Use [Muxer.TargetDuration].
func (m *Muxer) Target() time.Duration { return m.TargetDuration() }

// Lag returns 0.
//
// Deprecated: Zero follows the wall clock.
func (s *Segment) Lag() time.Duration { return 0 }
