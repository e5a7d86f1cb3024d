package playout

import (
	"context"
	"time"

	"weir/splitter/internal/vod/asset"
)

// Pack is the former name of Packetize.
//
// Deprecated: Use [RTPAsset.Packetize].
func (p *RTPAsset) Pack(ctx context.Context, from asset.File, segment int) (*Segment, error) {
	return p.Packetize(ctx, from, segment)
}

// Began is the former name of StartTime.
//
// Deprecated: Use [RTPAsset.StartTime].
func (p *RTPAsset) Began(now time.Time, offset time.Duration) time.Time {
	return p.StartTime(now, offset)
}

// Place is the former name of Offset.
//
// Deprecated: Use [RTPAsset.Offset].
func (p *RTPAsset) Place(start, now time.Time) time.Duration { return p.Offset(start, now) }

// Fits is the former name of HasBudget.
//
// Deprecated: Use [RTPAsset.HasBudget].
func (p *RTPAsset) Fits(ctx context.Context, at Position, isNew bool) (bool, error) {
	return p.HasBudget(ctx, at, isNew)
}

// Weight is the former name of MemorySize.
//
// Deprecated: Use [Segment.MemorySize].
func (s *Segment) Weight() int64 { return s.MemorySize() }

// Span is the former name of SendTimes.
//
// Deprecated: Use [Segment.SendTimes].
func (s *Segment) Span(track int) (first, last, next time.Duration, ok bool) {
	return s.SendTimes(track)
}

// Begin is the former name of StartPosition.
//
// Deprecated: Use [Segment.StartPosition].
func (s *Segment) Begin(number int, to time.Duration) (Position, time.Duration, bool) {
	return s.StartPosition(number, to)
}
