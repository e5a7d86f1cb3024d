package store

import (
	"context"
	"time"
)

// This file keeps a fill to what its readers need, because the link to the origin may be narrow.

const (
	// maxUnwanted is the rest of an object, in bytes, that a fill completes without readers. Stopping would cost its
	// connection, and the next viewer another request.
	maxUnwanted = 2 << 20
	// returnTimeout is how long a fill waits for its first reader, or for a player that reconnects to seek in an object
	// without slices.
	returnTimeout = time.Second
	// quickFill is the time within which a link that is no bottleneck delivers a chunk.
	quickFill = 50 * time.Millisecond
	// These limit how long the unrequested rest of a slice, and its unrequested start, wait for requested bytes. Only
	// the first occupies a connection meanwhile.
	maxTailDelay = 2 * time.Second
	maxHeadDelay = 10 * time.Second

	// maxReadAhead is how many slices a fill may be ahead of a reader, and maxSlices how many it requests at once.
	maxReadAhead = 8
	maxSlices    = 64
)

// consumed returns the bytes that the reader has read. o.mu must be held.
func (r *Reader) consumed() int64 { return r.off - r.from }

// sliceEnd returns up to where a new fill requests bytes for the reader. Players request a file up to its end, and
// leave when they have enough, so such a range is fetched in parts that grow with what has been read.
func (r *Reader) sliceEnd(m *BaseMetadata) int64 {
	unit := r.o.tiers.Slice
	size := min(4*r.consumed(), maxSlices*unit)
	if r.want < 0 || r.want == m.Size {
		return r.off + max(size, 1)
	}
	return min(r.want, r.off/unit*unit+max(size, maxReadAhead*unit))
}

// isReadBy reports whether r is within the fill, and has yet to get bytes from it. o.mu must be held.
func (b *Fill) isReadBy(r *Reader, m *BaseMetadata) bool {
	if r.off < b.From { // it may need the hole
		return b.covers(r.off) && r.off != r.want
	}
	isWithin := b.To < 0 || r.off < b.To
	hasOwnSlice := m.Sliced && r.off-b.pos > m.Chunk
	return isWithin && !hasOwnSlice && (r.want < 0 || r.want > b.pos)
}

// lead reports whether the fill has a reader, and whether it is as far ahead of each as that one has read so far.
// o.mu must be held.
func (b *Fill) lead(m *BaseMetadata) (hasReader, isAhead bool) {
	unit := m.Chunk
	canPause := m.Sliced && b.end(m)-b.From > maxReadAhead*unit
	for r := range b.o.readers.followers {
		if !b.isReadBy(r, m) {
			continue
		}
		if !canPause || b.pos-r.off < min(2*unit+r.consumed(), maxReadAhead*unit) {
			return true, false
		}
		hasReader = true
	}
	return hasReader, hasReader
}

// end returns the offset at which the fill ends, or -1 if that is unknown.
func (b *Fill) end(m *BaseMetadata) int64 {
	if b.Partial {
		return b.To
	}
	return m.Size
}

// awaitDemand blocks while the fill's next bytes can wait, and returns ErrAbandoned if no reader will need them.
// o.mu must be held.
func (b *Fill) awaitDemand(ctx context.Context, m *BaseMetadata) (err error) {
	o := b.o
	for err == nil && b.pos != b.end(m) {
		switch hasReader, isAhead := b.lead(m); {
		case isAhead:
			o.readers.paced++
			err = o.wait(ctx)
			o.readers.paced--
		case hasReader:
			b.leftAt = time.Time{}
			return nil
		case b.isUnwanted(m):
			if !m.Sliced {
				o.invalidate()
			}
			return ErrAbandoned
		case b.shouldYield(), b.isPaused(m):
			err = o.pollWait(ctx)
		default:
			return nil
		}
	}
	return err
}

// isUnwanted reports whether a fill without readers should stop now. o.mu must be held.
func (b *Fill) isUnwanted(m *BaseMetadata) bool {
	isCanceled := !b.leftAt.IsZero()
	isLarge := m.Size-b.pos > maxUnwanted || m.Size < 0 && b.pos > maxUnwanted
	isUnread := !b.hasHadReader && !b.demand.IsBackground() && time.Since(b.began) > returnTimeout
	switch {
	case b.demand.IsWithdrawn() && b.o.readers.count == 0:
		return true
	case b.isHead, !b.Partial && !isLarge:
		return false
	case !m.Sliced && isCanceled:
		return b.o.idleFor() > returnTimeout
	case b.isPaused(m):
		return b.o.idleFor() > idleTimeout
	case !m.Sliced:
		return isUnread && b.o.readers.count == 0
	case !isCanceled && !isUnread:
		return false
	}
	isWorthCompleting := b.pos%m.Chunk > m.Chunk*3/4 || time.Since(b.leftAt) < quickFill
	return b.c == nil || !isWorthCompleting
}

// isPaused reports whether the fill of a large file waits for a player that has got a whole range. Without slices, its
// next range would start the file over. o.mu must be held.
func (b *Fill) isPaused(m *BaseMetadata) bool {
	isLarge := !b.Partial && m.Size-b.pos > maxUnwanted
	return isLarge && b.hasHadReader && b.o.idleFor() > returnTimeout
}

// idleFor returns how long the object has had no reader. mu must be held.
func (o *Object) idleFor() time.Duration {
	if o.readers.count > 0 {
		return 0
	}
	return time.Since(o.readers.idleSince)
}

// shouldYield reports whether the unrequested bytes of a slice wait, because the link is slow, and a viewer waits for
// another slice. o.mu must be held.
func (b *Fill) shouldYield() bool {
	ram, limit := b.o.tiers.RAM, maxTailDelay
	if b.isHead {
		limit = maxHeadDelay
	}
	isSpare := b.Partial && b.hasHadReader && !b.demand.IsBackground()
	canWait := ram.pinned.Load() < ram.limit/16 && time.Since(b.began) < limit
	isContended := b.o.tiers.isLinkSlow() && ram.awaitingSlices.Load() > 0
	return isSpare && canWait && isContended
}

// noteWait records that the reader waits for the fill b. o.mu must be held.
func (r *Reader) noteWait(b *Fill) {
	if r.IsWarming {
		return
	}
	b.demand.Promote()
	if b.Partial && !r.isAwaitingSlices {
		r.isAwaitingSlices = true
		r.o.tiers.RAM.awaitingSlices.Add(1)
	}
}

// leaveFills records that the reader closes. o.mu must be held.
func (r *Reader) leaveFills() {
	if r.isAwaitingSlices {
		r.o.tiers.RAM.awaitingSlices.Add(-1)
	}
	for _, b := range r.o.fills {
		b.hasHadReader = true
		if b.isReadBy(r, r.o.meta()) {
			b.leftAt = time.Now()
		}
	}
}

// TimeLeft estimates how long the object's first running fill will take. It returns 0 if that is unknown.
func (o *Object) TimeLeft() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.fills) == 0 {
		return 0
	}
	b := o.fills[0]
	perByte := float64(max(time.Since(b.began), time.Millisecond)) / float64(b.pos-b.From+1)
	return time.Duration(min(perByte*float64(max(b.end(o.meta())-b.pos, 0)), float64(time.Hour)))
}
