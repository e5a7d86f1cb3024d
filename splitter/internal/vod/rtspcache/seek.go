package rtspcache

import (
	"context"
	"time"

	"weir/splitter/internal/vod/playout"
)

// Seek implements reel.Source. What is not in memory is asked of the origin, which says where it begins.
func (v *Reader) Seek(ctx context.Context, to time.Duration) (playout.Position, time.Duration, error) {
	s := seeking{v: v, to: to}
	for {
		more, fresh, err := s.look()
		v.t.room.begin(fresh)
		if more == nil || err != nil {
			return s.spot, s.shown, err
		}
		if !v.wait(ctx, more) {
			return playout.Position{}, 0, late(ctx)
		}
	}
}

// seeking is a viewer's way to a place.
type seeking struct {
	v     *Reader
	to    time.Duration
	n     int   // the piece that has it
	pull  *pull // that was opened for that place
	spot  playout.Position
	shown time.Duration
}

// look finds the place, or returns what to wait for.
func (s *seeking) look() (more <-chan struct{}, fresh *pull, err error) {
	t, now := s.v.t, time.Now()
	t.room.mu.Lock()
	defer t.room.mu.Unlock()
	defer func() { s.v.waits = more != nil }()
	if s.pull == nil { // else all who wait would sweep for each piece that comes
		t.sweep(now)
	}
	s.n = min(pieceAt(s.to), t.length-1)
	s.v.moves(s.n, now)
	if s.pull != nil && s.pull.answered {
		s.v.at = min(s.n, s.pull.first)
	}
	if s.inMemory() {
		return s.once(s.v.first), nil, nil
	}
	if s.pull == nil {
		if s.pull = t.openedFor(s.n); s.pull == nil && t.soon(s.n) {
			return t.more, nil, nil
		}
	}
	if s.pull == nil {
		if t.fixed && s.n > 0 {
			return nil, nil, errFixed
		}
		if now.Sub(t.room.full) < crowded {
			return nil, nil, errRoom
		}
		s.pull = t.open(s.n, s.to)
		return t.more, s.pull, nil
	}
	switch p := s.pull; {
	case p.err != nil:
		return nil, nil, p.err
	case p.next > p.first:
		piece := &playout.Segment{}
		if c := t.cells[p.first]; c != nil { // there may be no room for it any more
			piece = c.Segment
		}
		s.spot, s.shown, _ = piece.StartPosition(p.first, s.to)
		return s.once(p.first), nil, nil
	}
	return t.more, nil, nil
}

// inMemory looks back from a place for the last key frame, as far as all is there.
func (s *seeking) inMemory() (ok bool) {
	t := s.v.t
	for n := s.n; n >= 0 && t.cells[n] != nil; n-- {
		if s.spot, s.shown, ok = t.cells[n].StartPosition(n, s.to); ok || n == 0 {
			s.v.first = n
			return true
		}
		if t.cells[n].part {
			break
		}
	}
	return false
}

// once returns nil when enough is there behind a piece to begin with it, or else what to wait for.
func (s *seeking) once(n int) <-chan struct{} {
	t := s.v.t
	s.v.first, s.v.at = n, n
	for next := n + 1; next <= min(n+cushion, t.length-1); next++ {
		if t.cells[next] == nil && t.comes(next, n) {
			return t.more
		}
	}
	return nil
}

// openedFor returns the session that was opened for a place and is to begin there.
func (t *Recording) openedFor(n int) *pull {
	for _, p := range t.pulls {
		if !p.over && p.goal == n && p.next <= p.first+cushion {
			return p
		}
	}
	return nil
}

// soon reports whether some session brings a piece soon, behind others that are there.
func (t *Recording) soon(n int) bool {
	for _, p := range t.pulls {
		if !p.over && p.answered && p.next <= n && n-p.next < nearby {
			return true
		}
	}
	return false
}
