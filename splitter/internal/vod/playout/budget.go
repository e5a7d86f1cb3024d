package playout

import (
	"context"
	"sync/atomic"
)

// A Room bounds what is kept of films because somebody plays it, in bytes of packets. What several play counts once. A nil Room
// has no bound.
type Budget struct {
	limit int64 // 0: there is no bound
	held  atomic.Int64
}

// NewRoom makes a room for so many bytes; 0 is no bound.
func NewBudget(limit int64) *Budget { return &Budget{limit: limit} }

// Held is how many bytes are played.
func (b *Budget) Held() int64 { return b.held.Load() }

// A share is how many play a piece. It does not keep the piece in memory.
type segmentUsage struct {
	size    int64
	players atomic.Int64
}

func (b *Budget) acquire(s *segmentUsage) {
	if b != nil && s != nil && s.players.Add(1) == 1 {
		b.held.Add(s.size)
	}
}

func (b *Budget) release(s *segmentUsage) {
	if b != nil && s != nil && s.players.Add(-1) == 0 {
		b.held.Add(-s.size)
	}
}

// fits reports whether there is room for one more who plays a piece. Somebody new leaves an eighth to those who are there, and
// who pause or go elsewhere. One piece always fits.
func (b *Budget) canFit(s *segmentUsage, isNew bool) bool {
	if s.players.Load() > 0 {
		return true
	}
	limit, held := b.limit, b.held.Load()
	if isNew {
		limit -= limit / 8
	}
	return held == 0 || held+s.size <= limit
}

// Fits reports whether there is room for one more who plays from a spot on. isNew says that they have not played yet.
func (p *Program) HasBudget(ctx context.Context, at Position, isNew bool) (bool, error) {
	if p.Room == nil || p.Room.limit == 0 {
		return true, nil
	}
	seg, err := p.loadSegment(ctx, at.segment)
	return err == nil && p.Room.canFit(seg.usage, isNew), err
}
