package store

import (
	"context"
	"time"
)

// This file is about chunks that must not go yet, since somebody is going to need them.

// awaited holds a complete chunk for whoever needs it: what cannot be fetched again as long as it is
// read or filled, and else what a body has brought until a reader comes to it. mu is held.
func (o *Object) awaited(s *slot) {
	if o.audience.readers == 0 && (o.sliced() || len(o.bodies) == 0) || s.disk {
		return
	}
	o.secure(s, true)
}

// secure holds the chunk of a slot, or lets it go again. mu is held.
func (o *Object) secure(s *slot, hold bool) {
	if s.secured == hold || s.ram == nil || !s.whole {
		return
	}
	s.secured = hold
	if hold {
		o.secured++
		s.ram.PinAhead()
		return
	}
	o.secured--
	s.ram.UnpinAhead()
}

// joined is called when somebody begins to read what nobody has read or filled.
func (o *Object) joined() {
	if o.sliced() {
		return
	}
	for n := range o.slots {
		o.awaited(&o.slots[n])
	}
}

// parted is called when a reader or a body has gone: nothing is held for them any more. The
// readers that are left of a sliced object have what comes next fetched if need be.
func (o *Object) parted() {
	if o.secured == 0 || !o.sliced() && (o.audience.readers > 0 || len(o.bodies) > 0) {
		return
	}
	for n := range o.slots {
		o.secure(&o.slots[n], false)
	}
}

// vacate takes a chunk out of its slot. mu is held.
func (o *Object) vacate(s *slot) {
	o.secure(s, false)
	c := s.ram
	s.ram, s.whole = nil, false
	c.Detach()
}

func (o *Object) sliced() bool { return o.meta().Sliced }

// squeeze finds a place for what comes next of an answer that has begun and cannot be fetched
// again, where viewers hold all memory: its readers give up what all of them have had, and
// nobody else finds the object any more. It goes on like this as long as anybody reads.
func (b *Fill) squeeze(ctx context.Context, extra int64) (*Chunk, error) {
	o := b.o
	o.mu.Lock()
	defer o.mu.Unlock()
	o.die()
	if len(o.audience.followers) == 0 {
		b.awaitFollower(ctx)
	}
	o.audience.paced = true
	defer func() { o.audience.paced = false }()
	for len(o.audience.followers) > 0 {
		b.leaveBehind(o.meta())
		first, _ := b.ends()
		o.forget(first)
		var c *Chunk
		o.unlocked(func() { c, _ = o.tiers.RAM.TryAlloc(b.full, extra, 0) })
		if c != nil {
			return c, nil
		}
		if err := o.rest(ctx); err != nil {
			return nil, err
		}
	}
	return nil, ErrAbandoned
}

// lookAgain is how often a body without memory looks whether others have given some back.
const lookAgain = 50 * time.Millisecond

// rest waits until something has happened to the object, or it is worth looking at others. mu is held.
func (o *Object) rest(ctx context.Context) error {
	short, cancel := context.WithTimeout(ctx, lookAgain)
	defer cancel()
	_ = o.wait(short)
	return ctx.Err()
}
