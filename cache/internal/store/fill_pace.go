package store

import (
	"context"
	"maps"
	"time"
)

// OrphanTimeout is how long a fill continues without readers if its object cannot be reused.
const OrphanTimeout = 2 * time.Second

// idleTimeout is how long a fill of unknown length continues without readers.
const idleTimeout = 30 * time.Second

// pace blocks a fill that is too far ahead of its readers, and ends one that has no readers left. Beyond awaitDemand,
// it blocks to save memory: if the object is oversized (see Tiers.IsOversized), is invalidated and of unknown size, or
// is fetched in slices while RAM is short. An oversized object without slices cannot be stored, so pace invalidates it
// and keeps only the chunks that readers still need.
func (b *Fill) pace(ctx context.Context) (done bool, err error) {
	o := b.o
	m := o.meta()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !b.Partial && b.isOrphaned(m, time.Now()) {
		o.invalidate()
		return true, ErrAbandoned
	}
	if err := b.awaitDemand(ctx, m); err != nil || b.isHead {
		return false, err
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
	o.readers.paced++
	defer func() { o.readers.paced-- }()
	return b.waitForReaders(ctx, m, oversized)
}

// waitForReaders blocks until the fill is less than maxLead ahead of its readers. Without readers, an oversized fill
// ends and any other continues. o.mu must be held.
func (b *Fill) waitForReaders(ctx context.Context, m *BaseMetadata, oversized bool) (done bool, err error) {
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
			last = first // follow the slowest reader, because dropped bytes cannot be refetched
		}
		if b.pos-last < o.tiers.maxLead(m) {
			return false, nil
		}
		if err := o.wait(ctx); err != nil {
			return true, err
		}
	}
}

// dropSlowFollowers makes the fill of a continuous live stream stop waiting for readers that are too far behind,
// provided that another reader keeps up. The responses of the slow readers are then aborted. o.mu must be held.
func (b *Fill) dropSlowFollowers(m *BaseMetadata) {
	if !b.o.info.Endless() || !b.isRealTime(time.Since(b.began)) {
		return
	}
	lead := b.o.tiers.maxLead(m)
	if _, last := b.followerOffsets(); b.pos-last >= lead {
		return
	}
	maps.DeleteFunc(b.o.readers.followers, func(r *Reader, _ struct{}) bool { return b.pos-r.off >= lead })
}

// isOrphaned reports whether the fill has had no readers for too long, and its object either cannot be reused or may
// never end. o.mu must be held.
func (b *Fill) isOrphaned(m *BaseMetadata, now time.Time) bool {
	o := b.o
	idleFor, hasHadReaders := now.Sub(o.readers.idleSince), o.readers.idleSince.After(m.Answered)
	switch {
	case o.readers.count > 0 || m.Size >= 0 && !o.invalid:
		return false
	case o.invalid, !o.info.Lasting():
		return idleFor > OrphanTimeout
	case hasHadReaders && o.info.Endless() && b.isRealTime(now.Sub(b.began)): // later viewers would not join it
		return idleFor > OrphanTimeout
	}
	return idleFor > idleTimeout
}

// waitForFollower waits briefly for the first reader, because a fill starts before its viewers open the object. o.mu
// must be held.
func (b *Fill) waitForFollower(ctx context.Context) {
	ctx, cancel := context.WithDeadline(ctx, b.began.Add(OrphanTimeout))
	defer cancel()
	for len(b.o.readers.followers) == 0 && b.o.wait(ctx) == nil {
	}
}

// followerOffsets returns the offsets of the slowest and the fastest of the readers that follow the fill. o.mu must be
// held.
func (b *Fill) followerOffsets() (first, last int64) {
	first = b.pos
	for r := range b.o.readers.followers {
		first, last = min(first, r.off), max(last, min(r.off, b.pos))
	}
	return first, last
}

// dropBefore removes from RAM the complete chunks that end at or before an offset. The object must be invalid, and o.mu
// held.
func (o *Object) dropBefore(before int64) {
	m := o.meta()
	end, _ := o.search(int(before / m.Chunk))
	for i := range end {
		if s := &o.slots[i]; s.ram != nil && s.complete {
			o.vacate(s)
		}
	}
}

// maxBroadcastRate is the rate, in bytes per second, above which a body is taken for a file download and not a live
// stream.
const maxBroadcastRate = 4 << 20

// isRealTime reports whether the body has arrived slowly enough to be a live stream: on average below maxBroadcastRate
// over the duration since. o.mu must be held.
func (b *Fill) isRealTime(since time.Duration) bool {
	return float64(b.pos) < maxBroadcastRate*since.Seconds()
}

// IsRealTime reports whether the object is still filling, at an average rate over the given time that suggests a live
// stream.
func (o *Object) IsRealTime(since time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.fills) > 0 && o.fills[0].isRealTime(since)
}
