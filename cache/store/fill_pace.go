package store

import (
	"context"
	"time"
)

// Grace is how long a body of a huge object goes on without anybody who reads it.
const OrphanTimeout = 2 * time.Second

// idleGrace is how long a body goes on without readers if nobody knows that it ever ends.
const idleGrace = 30 * time.Second

// pace holds a body back that would push everything else out, or ends it if
// nobody reads any more. What a huge object of unknown size has, it keeps only as
// long as somebody reads it: it cannot be stored. Neither can one that nobody finds
// any more, and it may never end.
func (b *Fill) pace(ctx context.Context) (done bool, err error) {
	o := b.o
	m := o.meta()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !b.Partial && b.idle(m, time.Now()) {
		o.die()
		return true, ErrAbandoned
	}
	huge := !b.Partial && (o.tiers.IsOversized(max(m.Size, b.pos)) || o.dead && m.Size < 0)
	if !huge && !(m.Sliced && o.tiers.RAM.IsUnderPressure()) {
		return false, nil
	}
	if !m.Sliced {
		o.die()
	}
	if len(o.audience.followers) == 0 {
		b.awaitFollower(ctx)
	}
	o.audience.paced = true
	defer func() { o.audience.paced = false }()
	return b.awaitRoom(ctx, m, huge)
}

// awaitRoom waits until there is room ahead of who reads. Once nobody does, what is huge ends, and all
// else is stored for others. o.mu is held.
func (b *Fill) awaitRoom(ctx context.Context, m *Meta, huge bool) (done bool, err error) {
	o := b.o
	for {
		if len(o.audience.followers) == 0 {
			if huge {
				return true, ErrAbandoned
			}
			return false, nil
		}
		b.leaveBehind(m)
		first, last := b.ends()
		if o.dead {
			o.forget(first)
		}
		if !m.Sliced {
			last = first // the slowest sets the pace: nothing can be fetched again
		}
		if b.pos-last < o.tiers.lead(m) {
			return false, nil
		}
		if err := o.wait(ctx); err != nil {
			return true, err
		}
	}
}

// leaveBehind lets go of those who follow a broadcast from too far behind, if somebody keeps up with it:
// their answers break off, and nobody else has to wait for them. o.mu is held.
func (b *Fill) leaveBehind(m *Meta) {
	if !b.o.is.Endless() || !b.slow(time.Since(b.began)) {
		return
	}
	lead := b.o.tiers.lead(m)
	if _, last := b.ends(); b.pos-last >= lead {
		return
	}
	for r := range b.o.audience.followers {
		if b.pos-r.off >= lead {
			delete(b.o.audience.followers, r)
		}
	}
}

// idle reports whether what comes is for nobody: there is no reader, and there
// will be none, or the end of it is not in sight. o.mu is held.
func (b *Fill) idle(m *Meta, now time.Time) bool {
	o := b.o
	alone := now.Sub(o.audience.left)
	switch {
	case o.audience.readers > 0 || m.Size >= 0 && !o.dead:
		return false
	case o.dead, !o.is.Lasting():
		return alone > OrphanTimeout
	}
	return alone > idleGrace
}

// awaitFollower waits for the first reader: viewers learn of an object when its
// body has begun. o.mu is held.
func (b *Fill) awaitFollower(ctx context.Context) {
	ctx, cancel := context.WithDeadline(ctx, b.began.Add(OrphanTimeout))
	defer cancel()
	for len(b.o.audience.followers) == 0 && b.o.wait(ctx) == nil {
	}
}

// ends returns the offsets of the slowest and the fastest follower. o.mu is held.
func (b *Fill) ends() (first, last int64) {
	first = b.pos
	for r := range b.o.audience.followers {
		first, last = min(first, r.off), max(last, min(r.off, b.pos))
	}
	return first, last
}

// forget drops the chunks before an offset. o.mu is held, and the object is dead.
func (o *Object) forget(before int64) {
	m := o.meta()
	end, _ := o.search(int(before / m.Chunk))
	for i := range end {
		if s := &o.slots[i]; s.ram != nil && s.whole {
			o.vacate(s)
		}
	}
}

// fastAir is more than any broadcast has, in bytes a second: what comes faster is a
// file.
const fastAir = 4 << 20

// slow reports whether a body that has come for so long has the pace of a broadcast. o.mu is held.
func (b *Fill) slow(since time.Duration) bool { return float64(b.pos) < fastAir*since.Seconds() }

// Trickles reports whether an object is still coming, since so long ago, and at the pace of a broadcast.
func (o *Object) IsRealTime(since time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.bodies) > 0 && o.bodies[0].slow(since)
}
