package playout

import (
	"context"
	"errors"
	"math"
	"time"

	"weir/proxy"
)

// A Taker gets packets when they are due.
type PacketSink interface {
	// Packet takes one of a track, as the description counts. It has no number and no SSRC, and its time stamp is that of the
	// film. It must not be changed.
	Packet(track int, pkt []byte)
	// Flush comes when no more are due, and after Most at the latest. It may wait: what is late by then comes at once.
	Flush(ctx context.Context) error
}

// Most is how many packets come between two calls of Flush.
const MaxBurst = 64

const (
	// hold is how long sound waits for the next picture at most: only the number of writes costs.
	hold = 50 * time.Millisecond
	// beat is how far apart moments are at which packets leave, of all films that play.
	beat = 5 * time.Millisecond
	// leastAhead and mostAhead are how long before the end of a piece the next one is asked for: not sooner than it has to be, for
	// viewers hold it from then on, and many have gone elsewhere by the end.
	leastAhead = time.Second
	mostAhead  = 4 * time.Second
)

// Began is when a film has begun, by the clock that Run goes by, that is at a place now.
func (r *Program) StartTime(now time.Time, place time.Duration) time.Time {
	return now.Add(-place - r.first())
}

// Place is the inverse: where a film is now.
func (r *Program) Offset(began, now time.Time) time.Duration {
	return min(max(0, now.Sub(began)-r.first()), r.Lasts)
}

// Run plays the film from a place on, and returns at its end, or where it had to stop and why. What was due before now comes
// at once.
func (r *Program) Run(ctx context.Context, at Position, began time.Time, to PacketSink) (Position, error) {
	ctx, cancel := context.WithCancel(ctx)
	next := r.order(ctx, at.segment, began)
	defer func() { cancel(); <-next.done }()
	var plays *share
	defer func() { r.Room.leave(plays) }()
	for {
		<-next.done
		switch {
		case errors.Is(next.err, ErrEnd): // it is shorter than it was said to be
			return at, nil
		case next.err != nil:
			return at, next.err
		}
		piece, s := next.piece.behind(at.packet), r.parts.part(at.segment)
		r.Room.leave(plays)
		plays = next.piece.share
		r.Room.enter(plays)
		next.piece = nil // or all of it would be held
		end := s.Begins + s.Lasts
		n, err := piece.play(ctx, end-r.ahead(), began, to)
		if at.packet += n; err != nil {
			return at, err
		}
		last := at.segment+1 == r.parts.count()
		if !last {
			next = r.order(ctx, at.segment+1, began)
		}
		n, err = piece.play(ctx, math.MaxInt64, began, to)
		if at.packet += n; err != nil {
			return at, err
		}
		if last {
			proxy.Sleep(ctx, end-time.Since(began))
			return at, ctx.Err()
		}
		at = Position{at.segment + 1, 0}
	}
}

// ahead is how long before the end of a piece the next one is asked for.
func (r *Program) ahead() time.Duration {
	return min(leastAhead+2*time.Duration(r.took.Load()), mostAhead)
}

// play gives the packets that are due before a time, and returns how many.
func (r *rest) play(ctx context.Context, before time.Duration, began time.Time, to PacketSink) (given int, err error) {
	for r.part != nil && r.due() < before {
		if !proxy.Sleep(ctx, time.Until(onBeat(began.Add(r.leaves())))) {
			return given, ctx.Err()
		}
		now := time.Since(began)
		for n := 0; n < MaxBurst && r.part != nil && r.due() <= now; n++ {
			to.Packet(r.take())
			given++
		}
		if err := to.Flush(ctx); err != nil {
			return given, err
		}
	}
	return given, nil
}

// onBeat is when somebody wakes up for what is due at a time: together with others, which spares most of what it costs.
func onBeat(due time.Time) time.Time {
	if early := due.Sub(due.Truncate(beat)); early > 0 {
		return due.Add(beat - early)
	}
	return due
}

// leaves is when the next packet does: with the next picture.
func (r rest) leaves() time.Duration {
	late := r.due() + hold
	for ; r.part != nil; r.skip() {
		if due := r.due(); due >= late || r.pictures && r.packets[r.i].track == 0 {
			return min(due, late)
		}
	}
	return late
}

// An order is a piece that is on its way.
type order struct {
	done  chan struct{}
	piece *Segment
	err   error
}

func (r *Program) order(ctx context.Context, segment int, began time.Time) *order {
	o := &order{done: make(chan struct{})}
	go r.deliver(ctx, segment, began, o)
	return o
}

func (r *Program) deliver(ctx context.Context, segment int, began time.Time, o *order) {
	defer close(o.done)
	defer proxy.Recover(r.Log, proxy.ScopeVOD, func(err error) { o.err = err })
	if r.stands {
		late, cancel := context.WithDeadline(ctx, began.Add(r.parts.part(segment).Begins+grace))
		defer cancel()
		ctx = late
	}
	o.piece, o.err = r.piece(ctx, segment)
}
