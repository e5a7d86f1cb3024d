package store

import (
	"context"
	"time"
)

// This file is about chunks that must not go yet, since somebody is going to need them.

// awaited holds a complete chunk for whoever needs it: what cannot be fetched again as long as it is
// read or filled, and else what a body has brought until a reader comes to it. mu is held.
func (o *Object) pinIfNeeded(s *chunkSlot) {
	if o.readers.count == 0 && (o.isSliced() || len(o.fills) == 0) || s.disk {
		return
	}
	o.setPinned(s, true)
}

// secure holds the chunk of a slot, or lets it go again. mu is held.
func (o *Object) setPinned(s *chunkSlot, hold bool) {
	if s.pinned == hold || s.ram == nil || !s.complete {
		return
	}
	s.pinned = hold
	if hold {
		o.pinned++
		s.ram.PinAhead()
		return
	}
	o.pinned--
	s.ram.UnpinAhead()
}

// joined is called when somebody begins to read what nobody has read or filled.
func (o *Object) onFirstReader() {
	if o.isSliced() {
		return
	}
	for n := range o.slots {
		o.pinIfNeeded(&o.slots[n])
	}
}

// parted is called when a reader or a body has gone: nothing is held for them any more. The
// readers that are left of a sliced object have what comes next fetched if need be.
func (o *Object) unpinUnneeded() {
	if o.pinned == 0 || !o.isSliced() && (o.readers.count > 0 || len(o.fills) > 0) {
		return
	}
	for n := range o.slots {
		o.setPinned(&o.slots[n], false)
	}
}

// vacate takes a chunk out of its slot. mu is held.
func (o *Object) vacate(s *chunkSlot) {
	o.setPinned(s, false)
	c := s.ram
	s.ram, s.complete = nil, false
	c.Detach()
}

func (o *Object) isSliced() bool { return o.meta().Sliced }

// squeeze finds a place for what comes next of an answer that has begun and cannot be fetched
// again, where viewers hold all memory: its readers give up what all of them have had, and
// nobody else finds the object any more. It goes on like this as long as anybody reads.
func (b *Fill) reclaimChunk(ctx context.Context, extra int64) (*Chunk, error) {
	o := b.o
	o.mu.Lock()
	defer o.mu.Unlock()
	o.invalidate()
	if len(o.readers.followers) == 0 {
		b.waitForFollower(ctx)
	}
	o.readers.paced = true
	defer func() { o.readers.paced = false }()
	for len(o.readers.followers) > 0 {
		b.dropSlowFollowers(o.meta())
		first, _ := b.followerOffsets()
		o.dropBefore(first)
		var c *Chunk
		o.unlocked(func() { c, _ = o.tiers.RAM.TryAlloc(b.full, extra, 0) })
		if c != nil {
			return c, nil
		}
		if err := o.pollWait(ctx); err != nil {
			return nil, err
		}
	}
	return nil, ErrAbandoned
}

// lookAgain is how often a body without memory looks whether others have given some back.
const memoryPollInterval = 50 * time.Millisecond

// rest waits until something has happened to the object, or it is worth looking at others. mu is held.
func (o *Object) pollWait(ctx context.Context) error {
	short, cancel := context.WithTimeout(ctx, memoryPollInterval)
	defer cancel()
	_ = o.wait(short)
	return ctx.Err()
}
