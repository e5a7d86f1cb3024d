package store

import (
	"context"
	"time"
)

// Grace is how long a body of a huge object goes on without anybody who reads it.
const OrphanTimeout = 2 * time.Second

// idleGrace is how long a body goes on without readers if nobody knows that it ever ends.
const idleTimeout = 30 * time.Second

// pace holds a body back that would push everything else out, or ends it if
// nobody reads any more. What a huge object of unknown size has, it keeps only as
// long as somebody reads it: it cannot be stored. Neither can one that nobody finds
// any more, and it may never end.
func (b *Fill) pace(ctx context.Context) (done bool, err error) {
	o := b.o
	m := o.meta()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !b.Partial && b.isOrphaned(m, time.Now()) {
		o.invalidate()
		return true, ErrAbandoned
	}
	oversized := !b.Partial && (o.tiers.IsOversized(max(m.Size, b.pos)) || o.invalid && m.Size < 0)
	if !oversized && !(m.Sliced && o.tiers.RAM.IsUnderPressure()) {
		return false, nil
	}
	if !m.Sliced {
		o.invalidate()
	}
	if len(o.readers.followers) == 0 {
		b.waitForFollower(ctx)
	}
	o.readers.paced = true
	defer func() { o.readers.paced = false }()
	return b.waitForReaders(ctx, m, oversized)
}

// awaitRoom waits until there is room ahead of who reads. Once nobody does, what is huge ends, and all
// else is stored for others. o.mu is held.
func (b *Fill) waitForReaders(ctx context.Context, m *Meta, oversized bool) (done bool, err error) {
	o := b.o
	for {
		if len(o.readers.followers) == 0 {
			if oversized {
				return true, ErrAbandoned
			}
			return false, nil
		}
		b.dropSlowFollowers(m)
		first, last := b.followerOffsets()
		if o.invalid {
			o.dropBefore(first)
		}
		if !m.Sliced {
			last = first // the slowest sets the pace: nothing can be fetched again
		}
		if b.pos-last < o.tiers.maxLead(m) {
			return false, nil
		}
		if err := o.wait(ctx); err != nil {
			return true, err
		}
	}
}

// leaveBehind lets go of those who follow a broadcast from too far behind, if somebody keeps up with it:
// their answers break off, and nobody else has to wait for them. o.mu is held.
func (b *Fill) dropSlowFollowers(m *Meta) {
	if !b.o.info.Endless() || !b.isRealTime(time.Since(b.began)) {
		return
	}
	lead := b.o.tiers.maxLead(m)
	if _, last := b.followerOffsets(); b.pos-last >= lead {
		return
	}
	for r := range b.o.readers.followers {
		if b.pos-r.off >= lead {
			delete(b.o.readers.followers, r)
		}
	}
}

// idle reports whether what comes is for nobody: there is no reader, and there
// will be none, or the end of it is not in sight. o.mu is held.
func (b *Fill) isOrphaned(m *Meta, now time.Time) bool {
	o := b.o
	idleFor := now.Sub(o.readers.idleSince)
	switch {
	case o.readers.count > 0 || m.Size >= 0 && !o.invalid:
		return false
	case o.invalid, !o.info.Lasting():
		return idleFor > OrphanTimeout
	}
	return idleFor > idleTimeout
}

// awaitFollower waits for the first reader: viewers learn of an object when its
// body has begun. o.mu is held.
func (b *Fill) waitForFollower(ctx context.Context) {
	ctx, cancel := context.WithDeadline(ctx, b.began.Add(OrphanTimeout))
	defer cancel()
	for len(b.o.readers.followers) == 0 && b.o.wait(ctx) == nil {
	}
}

// ends returns the offsets of the slowest and the fastest follower. o.mu is held.
func (b *Fill) followerOffsets() (first, last int64) {
	first = b.pos
	for r := range b.o.readers.followers {
		first, last = min(first, r.off), max(last, min(r.off, b.pos))
	}
	return first, last
}

// forget drops the chunks before an offset. o.mu is held, and the object is dead.
func (o *Object) dropBefore(before int64) {
	m := o.meta()
	end, _ := o.search(int(before / m.Chunk))
	for i := range end {
		if s := &o.slots[i]; s.ram != nil && s.complete {
			o.vacate(s)
		}
	}
}

// fastAir is more than any broadcast has, in bytes a second: what comes faster is a
// file.
const maxBroadcastRate = 4 << 20

// slow reports whether a body that has come for so long has the pace of a broadcast. o.mu is held.
func (b *Fill) isRealTime(since time.Duration) bool {
	return float64(b.pos) < maxBroadcastRate*since.Seconds()
}

// Trickles reports whether an object is still coming, since so long ago, and at the pace of a broadcast.
func (o *Object) IsRealTime(since time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.fills) > 0 && o.fills[0].isRealTime(since)
}
