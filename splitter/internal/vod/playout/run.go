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
	maxAudioDelay = 50 * time.Millisecond
	// beat is how far apart moments are at which packets leave, of all films that play.
	tick = 5 * time.Millisecond
	// leastAhead and mostAhead are how long before the end of a piece the next one is asked for: not sooner than it has to be, for
	// viewers hold it from then on, and many have gone elsewhere by the end.
	minPrefetchLead = time.Second
	maxPrefetchLead = 4 * time.Second
)

// Began is when a film has begun, by the clock that Run goes by, that is at a place now.
func (p *Program) StartTime(now time.Time, offset time.Duration) time.Time {
	return now.Add(-offset - p.firstPTS())
}

// Place is the inverse: where a film is now.
func (p *Program) Offset(start, now time.Time) time.Duration {
	return min(max(0, now.Sub(start)-p.firstPTS()), p.Lasts)
}

// Run plays the film from a place on, and returns at its end, or where it had to stop and why. What was due before now comes
// at once.
func (p *Program) Run(ctx context.Context, at Position, start time.Time, to PacketSink) (Position, error) {
	ctx, cancel := context.WithCancel(ctx)
	next := p.startPrefetch(ctx, at.segment, start)
	defer func() { cancel(); <-next.done }()
	var usage *segmentUsage
	defer func() { p.Room.release(usage) }()
	for {
		<-next.done
		switch {
		case errors.Is(next.err, ErrEnd): // it is shorter than it was said to be
			return at, nil
		case next.err != nil:
			return at, next.err
		}
		cur, s := next.segment.cursorAt(at.packet), p.timeline.segment(at.segment)
		p.Room.release(usage)
		usage = next.segment.usage
		p.Room.acquire(usage)
		next.segment = nil // or all of it would be held
		end := s.Begins + s.Lasts
		n, err := cur.play(ctx, end-p.prefetchLead(), start, to)
		if at.packet += n; err != nil {
			return at, err
		}
		last := at.segment+1 == p.timeline.count()
		if !last {
			next = p.startPrefetch(ctx, at.segment+1, start)
		}
		n, err = cur.play(ctx, math.MaxInt64, start, to)
		if at.packet += n; err != nil {
			return at, err
		}
		if last {
			proxy.Sleep(ctx, end-time.Since(start))
			return at, ctx.Err()
		}
		at = Position{at.segment + 1, 0}
	}
}

// ahead is how long before the end of a piece the next one is asked for.
func (p *Program) prefetchLead() time.Duration {
	return min(minPrefetchLead+2*time.Duration(p.loadTime.Load()), maxPrefetchLead)
}

// play gives the packets that are due before a time, and returns how many.
func (c *cursor) play(ctx context.Context, before time.Duration, start time.Time, to PacketSink) (sent int, err error) {
	for c.chunk != nil && c.due() < before {
		if !proxy.Sleep(ctx, time.Until(roundUpToTick(start.Add(c.nextSendTime())))) {
			return sent, ctx.Err()
		}
		now := time.Since(start)
		for n := 0; n < MaxBurst && c.chunk != nil && c.due() <= now; n++ {
			to.Packet(c.pop())
			sent++
		}
		if err := to.Flush(ctx); err != nil {
			return sent, err
		}
	}
	return sent, nil
}

// onBeat is when somebody wakes up for what is due at a time: together with others, which spares most of what it costs.
func roundUpToTick(due time.Time) time.Time {
	if early := due.Sub(due.Truncate(tick)); early > 0 {
		return due.Add(tick - early)
	}
	return due
}

// leaves is when the next packet does: with the next picture.
func (c cursor) nextSendTime() time.Duration {
	deadline := c.due() + maxAudioDelay
	for ; c.chunk != nil; c.skip() {
		if due := c.due(); due >= deadline || c.hasVideo && c.packets[c.i].track == 0 {
			return min(due, deadline)
		}
	}
	return deadline
}

// An order is a piece that is on its way.
type prefetch struct {
	done    chan struct{}
	segment *Segment
	err     error
}

func (p *Program) startPrefetch(ctx context.Context, segment int, start time.Time) *prefetch {
	o := &prefetch{done: make(chan struct{})}
	go p.runPrefetch(ctx, segment, start, o)
	return o
}

func (p *Program) runPrefetch(ctx context.Context, segment int, start time.Time, o *prefetch) {
	defer close(o.done)
	defer proxy.Recover(p.Log, proxy.ScopeVOD, func(err error) { o.err = err })
	if p.canStall {
		deadline, cancel := context.WithDeadline(ctx, start.Add(p.timeline.segment(segment).Begins+maxLateness))
		defer cancel()
		ctx = deadline
	}
	o.segment, o.err = p.loadSegment(ctx, segment)
}
