package derive

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"weir/splitter/internal/live"
)

// HLS and DASH take a ladder's audio from a member, while the other outputs read the ladder's own feed, which has a
// timeline of its own. The member copies the derived frames of that feed, as it would those of another edge. The one
// process thus lasts through the member's failure.

// Supply declares that a member supplies the audio of a ladder, until stop is called.
func Supply(member, ladder *live.Feed) (stop func()) {
	ours, theirs := outputs.Of(member), outputs.Of(ladder)
	if ours != theirs {
		ours.ladder.Store(theirs)
	}
	return func() { ours.ladder.CompareAndSwap(theirs, nil) }
}

// owner returns where the derived frames should come from.
func (c *conversion) owner() owner {
	if o := outputs.Of(c.feed).ladder.Load(); o != nil {
		o.mu.Lock()
		all := slices.Collect(maps.Values(o.byID))
		o.mu.Unlock()
		if i := slices.IndexFunc(all, c.canCopy); i >= 0 {
			return owner{ladder: all[i]}
		}
	}
	return ownerOf(c.feed)
}

// canCopy reports whether another conversion is running on the same original frames, and has those that players may
// still request. Either may be ahead. Listeners of the member itself could not wait while the ladder switches.
func (c *conversion) canCopy(from *conversion) bool {
	ours, theirs := c.progress(), from.progress()
	hasStopped := theirs.isPaused && !ours.isPaused // silence would go on matching its last frames
	isTooNew := theirs.end-theirs.resumedAt < min(ours.lag, requestTTL)
	if ours.hasListeners || hasStopped || isTooNew {
		return false
	}
	return c.name() == from.name() && (ours.hasLastOf(theirs) || theirs.hasLastOf(ours))
}

// A progress is a snapshot of a conversion. It is zero unless that is running.
type progress struct {
	recent                 []originalFrame
	resumedAt, end         time.Duration // see backlog
	lag                    time.Duration // likewise, but without the rounding to derived frames
	isPaused, hasListeners bool
}

func (c *conversion) progress() progress {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isRunning {
		return progress{}
	}
	return progress{
		recent: c.framesAfter(c.end - maxPeerLag), resumedAt: c.resumedAt, end: c.end, lag: c.lag() - c.timeOf(2),
		isPaused: c.isPaused(), hasListeners: c.listeners > 0,
	}
}

func (p progress) hasLastOf(o progress) bool {
	isLast := func(f originalFrame) bool { return f.checksum == o.recent[len(o.recent)-1].checksum }
	return len(o.recent) > 0 && slices.ContainsFunc(p.recent, isLast)
}

// copyFrom settles promises with the frames of a ladder's conversion, and keeps that running. It stops at a gap, which
// the member may not have.
func (c *conversion) copyFrom(ctx context.Context, ladder *conversion) error {
	r := ladder.open(Converted)
	defer r.Close()
	var clock peerClock
	resumedAt := ladder.progress().resumedAt
	r.SkipTo(resumedAt)
	for r.awaitData(ctx) {
		if ladder.progress().resumedAt != resumedAt {
			return context.Canceled
		}
		if err := ladder.Err(); err != nil {
			return fmt.Errorf("%w: %w", errPeerUnusable, err)
		}
		for f := range r.Frames(math.MaxInt64) {
			if index, ok := clock.locate(ctx, c, new(ladder.describe(f))); ok {
				c.deliver(index, f.Data)
			}
		}
	}
	return errPeerUnusable
}
