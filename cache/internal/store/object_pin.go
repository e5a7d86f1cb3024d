package store

import (
	"context"
	"time"
)

// This file pins chunks that readers have not reached yet, so that they are not evicted first.

// pinIfNeeded protects a complete chunk that is not on disk from eviction. If the object cannot be refetched in slices,
// the chunk stays pinned while the object has readers or fills. Otherwise it stays pinned until a reader reaches it. mu
// must be held.
func (o *Object) pinIfNeeded(s *chunkLocation) {
	if o.readers.count == 0 && (o.isSliced() || len(o.fills) == 0) || s.disk {
		return
	}
	o.setPinned(s, true)
}

// setPinned pins or unpins the chunk of a slot on behalf of future reads. mu must be held.
func (o *Object) setPinned(s *chunkLocation, hold bool) {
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

// onFirstReader protects all chunks from eviction if the object cannot be refetched in slices. mu must be held.
func (o *Object) onFirstReader() {
	if o.isSliced() {
		return
	}
	for n := range o.slots {
		o.pinIfNeeded(&o.slots[n])
	}
}

// unpinUnneeded releases the object's pins after a reader or fill has ended. An unsliced object keeps them until the
// last one ends; the remaining readers of a sliced one can refetch. mu must be held.
func (o *Object) unpinUnneeded() {
	if o.pinned == 0 || !o.isSliced() && (o.readers.count > 0 || len(o.fills) > 0) {
		return
	}
	for n := range o.slots {
		o.setPinned(&o.slots[n], false)
	}
}

// vacate removes the chunk in s from RAM. mu must be held.
func (o *Object) vacate(s *chunkLocation) {
	o.setPinned(s, false)
	c := s.ram
	s.ram, s.complete, s.isDeclined, s.hole = nil, false, false, hole{}
	c.Detach()
}

func (o *Object) isSliced() bool { return o.meta().Sliced }

// reclaimChunk finds memory for an unsliced response that has already begun, when viewers pin the whole RAM tier. It
// invalidates the object, and reuses the chunks that all its readers have passed. It fails once no reader is left.
func (b *Fill) reclaimChunk(ctx context.Context, extra int64) (*Chunk, error) {
	o := b.o
	o.mu.Lock()
	defer o.mu.Unlock()
	o.invalidate()
	if len(o.readers.followers) == 0 {
		b.waitForFollower(ctx)
	}
	o.readers.paced++
	defer func() { o.readers.paced-- }()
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

// memoryPollInterval is how often a fill without memory retries its allocation.
const memoryPollInterval = 50 * time.Millisecond

// pollWait waits until the object changes or memoryPollInterval elapses. mu must be held.
func (o *Object) pollWait(ctx context.Context) error {
	short, cancel := context.WithTimeout(ctx, memoryPollInterval)
	defer cancel()
	_ = o.wait(short)
	return ctx.Err()
}
