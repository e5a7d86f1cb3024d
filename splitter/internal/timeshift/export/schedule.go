package export

import (
	"context"
	"math"
	"slices"
	"time"

	"weir/splitter/internal/timeshift"
)

const (
	// A running broadcast is cut into files of maxLength, or shorter ones if its window could not hold two.
	minLength, maxLength = 5 * time.Second, time.Hour
	// minReconnect is a gap that never ends a broadcast, whatever the reconnect timeout.
	minReconnect = 10 * time.Second
	// settleDelay is how long media may take to appear in the window.
	settleDelay = 5 * time.Second
	// fallbackInterval is how often the media of a fallback that keeps playing is entered in the ledger.
	fallbackInterval = 10 * time.Second
)

// A schedule divides a stream's recording into files.
type schedule struct {
	length time.Duration // of a file
	maxGap time.Duration // within a broadcast
}

func newSchedule(kept, reconnectTimeout time.Duration) schedule {
	if kept == 0 { // the rule has been removed, so the media does not grow
		kept = 2 * maxLength
	}
	return schedule{min(max(kept/2, minLength), maxLength), max(reconnectTimeout, minReconnect)}
}

// keptShare estimates the part of each window that the budget will hold.
func keptShare(disk timeshift.Status) (share float64) {
	if disk.Used <= disk.Budget/2 {
		return 1
	}
	for _, s := range disk.Streams {
		if len(s.Stored) > 0 && s.Window > 0 {
			share = max(share, time.Since(s.Stored[0].Start).Seconds()/s.Window.Seconds())
		}
	}
	return min(share*float64(disk.Budget)/float64(disk.Used), 1)
}

// recorded returns the pending media of a window.
func (j *job) recorded(ctx context.Context, w *timeshift.Window) (broadcast, fallback rangeSet) {
	pending := rangeSet(w.Stored(timeshift.Range{})).without(j.Done)
	if len(pending) == 0 {
		return nil, nil
	}
	fallback = pending.without(w.Broadcast(ctx, pending[0].Start))
	return pending.without(fallback), fallback
}

// skipFallback marks as done the fallback before the pending broadcast. A later one may be a gap within that.
func (j *job) skipFallback(fallback, broadcast rangeSet) {
	end := time.Now()
	if !j.isFinal { // another rendition may yet get a segment of the encoder there
		end = end.Add(-settleDelay).Truncate(fallbackInterval)
	}
	if len(broadcast) > 0 && broadcast[0].Start.Before(end) {
		end = broadcast[0].Start
	}
	j.markDone(fallback.without(rangeSet{{Start: end, End: time.Unix(0, math.MaxInt64)}}))
}

// next returns the rest of the oldest broadcast of which this edge has pending media, given what the cluster has
// recorded. A file is due if that has ended, or is long enough.
func (j *job) next(recorded rangeSet) (r timeshift.Range, isDue bool) {
	own, all := j.stored.without(j.Done), j.broadcasts(recorded.without(j.Done))
	for i, r := range all {
		if !own.overlaps(r) {
			continue
		}
		isQuiet := time.Since(r.End) > j.maxGap+settleDelay && time.Since(j.runningAt) > 2*pollInterval
		hasEnded := i < len(all)-1 || isQuiet || j.isFinal
		return r, hasEnded || time.Since(r.Start) > j.length+settleDelay
	}
	return r, false
}

// broadcasts joins pending ranges across short gaps, unless those have been exported.
func (j *job) broadcasts(pending rangeSet) rangeSet {
	return pending.join(func(gap timeshift.Range) bool {
		return gap.End.Sub(gap.Start) <= j.maxGap && !j.Done.overlaps(gap)
	})
}

// A rangeSet has closed ranges that do not overlap, oldest first.
type rangeSet []timeshift.Range

func (s rangeSet) overlaps(r timeshift.Range) bool {
	return slices.ContainsFunc(s, func(o timeshift.Range) bool {
		return o.Start.Before(r.End) && r.Start.Before(o.End)
	})
}

func (s rangeSet) has(t time.Time) bool { return s.overlaps(timeshift.Range{Start: t, End: t.Add(1)}) }

// join returns a copy without the gaps that match.
func (s rangeSet) join(matches func(gap timeshift.Range) bool) (joined rangeSet) {
	for _, r := range s {
		if n := len(joined); n > 0 && matches(timeshift.Range{Start: joined[n-1].End, End: r.Start}) {
			joined[n-1].End = r.End
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

func (s rangeSet) with(other rangeSet) rangeSet {
	all := slices.Concat(s, other.without(s))
	slices.SortFunc(all, func(a, b timeshift.Range) int { return a.Start.Compare(b.Start) })
	return all.join(func(gap timeshift.Range) bool { return gap.Start.Equal(gap.End) })
}

func (s rangeSet) without(other rangeSet) (rest rangeSet) {
	for _, r := range s {
		for len(other) > 0 && !other[0].End.After(r.Start) {
			other = other[1:]
		}
		for i := 0; i < len(other) && other[i].Start.Before(r.End); i++ {
			if other[i].Start.After(r.Start) {
				rest = append(rest, timeshift.Range{Start: r.Start, End: other[i].Start})
			}
			r.Start = other[i].End
		}
		if r.Start.Before(r.End) {
			rest = append(rest, r)
		}
	}
	return rest
}
