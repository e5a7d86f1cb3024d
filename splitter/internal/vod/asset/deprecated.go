package asset

import (
	"context"
	"time"
)

// Cut is the former name of MuxSegment.
//
// Deprecated: Use [Asset.MuxSegment].
func (a *Asset) Cut(ctx context.Context, from File, n, track int, offset time.Duration) ([]byte, error) {
	return a.MuxSegment(ctx, from, n, track, offset)
}

// Lasts is the former name of Duration.
//
// Deprecated: Use [Asset.Duration].
func (a *Asset) Lasts() time.Duration { return a.Duration() }

// Longest is the former name of MaxSegmentDuration.
//
// Deprecated: Use [Asset.MaxSegmentDuration].
func (a *Asset) Longest() time.Duration { return a.MaxSegmentDuration() }

// Bits is the former name of Bitrates.
//
// Deprecated: Use [Asset.Bitrates].
func (a *Asset) Bits() (peak, average int64) { return a.Bitrates() }
