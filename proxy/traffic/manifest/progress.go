package manifest

import (
	"cmp"
	"time"

	"weir/proxy/format/playlist"
)

const (
	// A live manifest has stalled after stallTargets target durations without a new segment, which RFC 8216 §6.2.1
	// requires after 1.5, but no sooner than minStallTime.
	stallTargets = 3
	minStallTime = 3 * time.Second
	// minCurrentTime is the least time after a manifest's last new segment during which no older version is served. It
	// allows for short encoder stalls.
	minCurrentTime = 6 * time.Second
	// maxTarget caps the target duration, so that a bogus value cannot keep an outdated manifest in use for hours.
	maxTarget = time.Minute
)

// A Position is how far a version of a manifest has come. For HLS, it is the range of media sequence numbers and the
// discontinuity sequence number (RFC 8216 §4.3.3.2, §4.3.3.3). For DASH, it is the end of the listed segments.
type Position struct {
	First         uint64 // number of the first segment; 0 for DASH
	Next          uint64 // number after the last segment; for DASH, the time of its end in milliseconds
	Discontinuity uint64
	Target        time.Duration // segment duration
	IsEnded       bool
	IsDASH        bool
}

// PositionOfHLS returns the position of a playlist. ok is false if it has none, or its numbers are invalid.
func PositionOfHLS(h *playlist.HLS) (p Position, ok bool) {
	p = Position{First: h.Sequence, Next: h.Next(), Discontinuity: h.Discontinuity, IsEnded: h.Ended}
	p.Target = min(h.Target, maxTarget)
	return p, !h.Multivariant && !h.Misnumbered
}

// PositionOfDASH returns the position of an MPD. ok is false for a live MPD that lists no segments: players calculate
// them from the time, so that it need never change.
func PositionOfDASH(d *playlist.DASH) (p Position, ok bool) {
	p = Position{Target: min(max(d.Segment, d.Update), maxTarget), IsEnded: !d.Live, IsDASH: true}
	if d.End > 0 {
		p.Next = uint64(max(0, d.Born.UnixMilli()) + d.End.Milliseconds())
	}
	return p, d.End > 0 || p.IsEnded
}

// IsBefore reports whether a player that received q and then p would jump backward.
func (p Position) IsBefore(q Position) bool {
	if p.IsDASH && (p.IsEnded || q.IsEnded) { // a static MPD has another time base
		return false
	}
	order := cmp.Or(cmp.Compare(p.First, q.First), cmp.Compare(p.Next, q.Next))
	return cmp.Or(order, cmp.Compare(p.Discontinuity, q.Discontinuity)) < 0
}

// maxLag returns how far an origin may be behind another and still be waited for: three segments, or a minute if that
// is more. An origin that lags further is assumed to number its segments differently.
func (p Position) maxLag() time.Duration { return max(3*p.Target, time.Minute) }

// CanCatchUp reports whether p is so little behind q that it is the same stream at an origin that lags.
func (p Position) CanCatchUp(q Position) bool {
	step := max(p.Target, time.Second)
	if p.IsDASH {
		step = time.Millisecond
	}
	return q.Next <= p.Next || q.Next-p.Next <= uint64(p.maxLag()/step)
}

// StallTime returns how long a live manifest with the given target duration may go without a new segment.
func StallTime(target time.Duration) time.Duration { return max(stallTargets*target, minStallTime) }

// Progress is the latest position of a manifest. The zero value means that none has been seen.
type Progress struct {
	Position
	Since time.Time // when it gained its last segment, or ended
}

// Move sets the position to that of a version from the given time. It reports whether the segments have changed.
func (g *Progress) Move(p Position, at time.Time) bool {
	isChanged := g.Since.IsZero() || g.Next != p.Next || g.IsEnded != p.IsEnded
	if isChanged {
		g.Since = at
	}
	g.Position = p
	return isChanged
}

// HasStalled reports whether a live manifest that was at this position at the given time is overdue.
func (g *Progress) HasStalled(at time.Time) bool {
	return !g.IsEnded && !g.Since.IsZero() && at.Sub(g.Since) > StallTime(g.Target)
}

// IsCurrent reports whether the stream can be assumed to go on from this position. Otherwise it may have restarted.
func (g *Progress) IsCurrent(now time.Time) bool {
	return !g.Since.IsZero() && now.Sub(g.Since) <= max(StallTime(g.Target), minCurrentTime)
}

// Supersedes reports whether p must be withheld from viewers who may have seen this position. If p is from another
// origin that only lags, that gets the time to catch up, which can be longer than the position is current.
func (g *Progress) Supersedes(p Position, isOtherOrigin bool, now time.Time) bool {
	if !p.IsBefore(g.Position) {
		return false
	}
	isLagging := isOtherOrigin && !p.IsEnded && p.CanCatchUp(g.Position)
	return g.IsCurrent(now) || isLagging && now.Sub(g.Since) <= 2*p.maxLag()
}
