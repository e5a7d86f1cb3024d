package rtspcache

import (
	"math"
	"slices"
	"time"

	"weir/splitter/internal/vod/playout"
)

// Sessions do not tell the time of a picture quite alike, as origins round it. So where a piece meets one that another session
// has brought, a picture could be in both, or in none.
const (
	blur   = time.Millisecond     // by so much they differ at most
	before = 2 * time.Millisecond // pieces begin so long before their time: many pictures are due just then
)

// pieceAt is the piece that has what is due at a time.
func pieceAt(due time.Duration) int { return int((due + before) / playout.RecordingSegmentDuration) }

// fit has the next piece begin where the one before ends, and end where the one behind begins. Last and later are what the
// session has brought before and behind it. The lock is held.
func (p *pull) fit(all, last, later []playout.TimedPacket) []playout.TimedPacket {
	begins := time.Duration(p.next)*playout.RecordingSegmentDuration - before
	if c := p.foreign(p.next - 1); c != nil {
		there := func(x playout.TimedPacket) bool { return x.Due <= c.last(x.Track)+blur }
		all = slices.DeleteFunc(all, func(x playout.TimedPacket) bool { return x.Due < begins+blur && there(x) })
		for _, x := range last {
			if x.Due >= begins-blur && !there(x) {
				all = append(all, x)
			}
		}
	}
	ends := begins + playout.RecordingSegmentDuration
	if c := p.foreign(p.next + 1); c != nil && !c.part {
		there := func(x playout.TimedPacket) bool { return x.Due >= c.first(x.Track)-blur }
		all = slices.DeleteFunc(all, func(x playout.TimedPacket) bool { return x.Due >= ends-blur && there(x) })
		for _, x := range later {
			if x.Due < ends+blur && !there(x) {
				all = append(all, x)
			}
		}
	}
	return all
}

// entrance is where a session begins that is to go on with a piece: with the last key frame that is there. From any other place some
// origins, as GStreamer's, send the pictures since then as if all were shown at once.
func (t *Recording) entrance(n int) time.Duration {
	for last := n - 1; last >= max(0, n-lookAhead) && t.cells[last] != nil; last-- {
		if _, shown, keyed := t.cells[last].StartPosition(last, time.Duration(n)*playout.RecordingSegmentDuration); keyed {
			return shown + blur // before it, the origin would begin with the one before
		}
	}
	return t.follows(n - 1)
}

// follows is when the first packet is due that belongs behind a piece.
func (t *Recording) follows(n int) time.Duration {
	at := time.Duration(n+1) * playout.RecordingSegmentDuration
	if n < 0 || t.cells[n] == nil {
		return at
	}
	for track := range t.Session.Media {
		if _, last, next, any := t.cells[n].SendTimes(track); any && next > last {
			at = min(at, next)
		}
	}
	return at
}

// foreign is a piece that another session has brought.
func (p *pull) foreign(n int) *cell {
	if n < 0 || n >= len(p.t.cells) || p.t.cells[n] == nil || p.t.cells[n].by == p {
		return nil
	}
	return p.t.cells[n]
}

func (c *cell) first(track int) time.Duration {
	if first, _, _, any := c.SendTimes(track); any {
		return first
	}
	return math.MaxInt64
}

func (c *cell) last(track int) time.Duration {
	if _, last, _, any := c.SendTimes(track); any {
		return last
	}
	return -time.Hour
}
