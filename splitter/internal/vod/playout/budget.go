package playout

import (
	"context"
	"sync/atomic"
)

// A MemoryBudget bounds the total size of the segments that are being played. A segment counts once, however many
// viewers play it. A nil MemoryBudget has no limit.
type MemoryBudget struct {
	limit int64 // in bytes; 0 means no limit
	held  atomic.Int64
}

// NewBudget returns a budget of limit bytes. Zero means no limit.
func NewBudget(limit int64) *MemoryBudget { return &MemoryBudget{limit: limit} }

// Held returns the size in bytes of the segments that are being played.
func (b *MemoryBudget) Held() int64 { return b.held.Load() }

// segmentRefCount counts the viewers of a segment, without keeping the segment in memory.
type segmentRefCount struct {
	size    int64
	players atomic.Int64
}

func (b *MemoryBudget) acquire(s *segmentRefCount) {
	if b != nil && s != nil && s.players.Add(1) == 1 {
		b.held.Add(s.size)
	}
}

func (b *MemoryBudget) release(s *segmentRefCount) {
	if b != nil && s != nil && s.players.Add(-1) == 0 {
		b.held.Add(-s.size)
	}
}

// canFit reports whether the memory budget allows one more viewer to play segment s. A new viewer must leave an eighth
// of the budget free for existing viewers that resume or seek. A segment always fits if no other is playing.
func (b *MemoryBudget) canFit(s *segmentRefCount, isNew bool) bool {
	if s.players.Load() > 0 {
		return true
	}
	limit, held := b.limit, b.held.Load()
	if isNew {
		limit -= limit / 8
	}
	return held == 0 || held+s.size <= limit
}

// HasBudget reports whether the MemoryBudget allows one more viewer to play from a position. isNew means that the
// viewer has not played anything yet.
func (p *RTPAsset) HasBudget(ctx context.Context, at Position, isNew bool) (bool, error) {
	if p.Room == nil || p.Room.limit == 0 {
		return true, nil
	}
	seg, err := p.loadSegment(ctx, at.segment)
	return err == nil && p.Room.canFit(seg.usage, isNew), err
}
