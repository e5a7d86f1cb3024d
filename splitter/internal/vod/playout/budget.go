package playout

import (
	"context"
	"sync/atomic"
)

// A Room bounds what is kept of films because somebody plays it, in bytes of packets. What several play counts once. A nil Room
// has no bound.
type Budget struct {
	most int64 // 0: there is no bound
	held atomic.Int64
}

// NewRoom makes a room for so many bytes; 0 is no bound.
func NewBudget(most int64) *Budget { return &Budget{most: most} }

// Held is how many bytes are played.
func (r *Budget) Held() int64 { return r.held.Load() }

// A share is how many play a piece. It does not keep the piece in memory.
type share struct {
	weight  int64
	players atomic.Int64
}

func (r *Budget) enter(s *share) {
	if r != nil && s != nil && s.players.Add(1) == 1 {
		r.held.Add(s.weight)
	}
}

func (r *Budget) leave(s *share) {
	if r != nil && s != nil && s.players.Add(-1) == 0 {
		r.held.Add(-s.weight)
	}
}

// fits reports whether there is room for one more who plays a piece. Somebody new leaves an eighth to those who are there, and
// who pause or go elsewhere. One piece always fits.
func (r *Budget) fits(s *share, isNew bool) bool {
	if s.players.Load() > 0 {
		return true
	}
	most, held := r.most, r.held.Load()
	if isNew {
		most -= most / 8
	}
	return held == 0 || held+s.weight <= most
}

// Fits reports whether there is room for one more who plays from a spot on. isNew says that they have not played yet.
func (r *Program) HasBudget(ctx context.Context, at Position, isNew bool) (bool, error) {
	if r.Room == nil || r.Room.most == 0 {
		return true, nil
	}
	p, err := r.piece(ctx, at.segment)
	return err == nil && r.Room.fits(p.share, isNew), err
}
