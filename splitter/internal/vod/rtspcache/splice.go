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
	spliceTolerance = time.Millisecond     // by so much they differ at most
	boundaryLead    = 2 * time.Millisecond // pieces begin so long before their time: many pictures are due just then
)

// pieceAt is the piece that has what is due at a time.
func segmentAt(due time.Duration) int {
	return int((due + boundaryLead) / playout.RecordingSegmentDuration)
}

// fit has the next piece begin where the one before ends, and end where the one behind begins. Last and later are what the
// session has brought before and behind it. The lock is held.
func (s *session) splice(all, last, following []playout.TimedPacket) []playout.TimedPacket {
	start := time.Duration(s.next)*playout.RecordingSegmentDuration - boundaryLead
	if c := s.foreignEntry(s.next - 1); c != nil {
		isCovered := func(x playout.TimedPacket) bool { return x.Due <= c.lastSendTime(x.Track)+spliceTolerance }
		all = slices.DeleteFunc(all, func(x playout.TimedPacket) bool { return x.Due < start+spliceTolerance && isCovered(x) })
		for _, x := range last {
			if x.Due >= start-spliceTolerance && !isCovered(x) {
				all = append(all, x)
			}
		}
	}
	end := start + playout.RecordingSegmentDuration
	if c := s.foreignEntry(s.next + 1); c != nil && !c.isPartial {
		isCovered := func(x playout.TimedPacket) bool { return x.Due >= c.firstSendTime(x.Track)-spliceTolerance }
		all = slices.DeleteFunc(all, func(x playout.TimedPacket) bool { return x.Due >= end-spliceTolerance && isCovered(x) })
		for _, x := range following {
			if x.Due < end+spliceTolerance && !isCovered(x) {
				all = append(all, x)
			}
		}
	}
	return all
}

// entrance is where a session begins that is to go on with a piece: with the last key frame that is there. From any other place some
// origins, as GStreamer's, send the pictures since then as if all were shown at once.
func (r *Recording) resumeOffset(n int) time.Duration {
	for last := n - 1; last >= max(0, n-lookaheadSegments) && r.entries[last] != nil; last-- {
		if _, pts, isKeyframe := r.entries[last].StartPosition(last, time.Duration(n)*playout.RecordingSegmentDuration); isKeyframe {
			return pts + spliceTolerance // before it, the origin would begin with the one before
		}
	}
	return r.nextSendTime(n - 1)
}

// follows is when the first packet is due that belongs behind a piece.
func (r *Recording) nextSendTime(n int) time.Duration {
	at := time.Duration(n+1) * playout.RecordingSegmentDuration
	if n < 0 || r.entries[n] == nil {
		return at
	}
	for track := range r.Session.Media {
		if _, last, next, ok := r.entries[n].SendTimes(track); ok && next > last {
			at = min(at, next)
		}
	}
	return at
}

// foreign is a piece that another session has brought.
func (s *session) foreignEntry(n int) *cacheEntry {
	if n < 0 || n >= len(s.recording.entries) || s.recording.entries[n] == nil || s.recording.entries[n].source == s {
		return nil
	}
	return s.recording.entries[n]
}

func (e *cacheEntry) firstSendTime(track int) time.Duration {
	if first, _, _, ok := e.SendTimes(track); ok {
		return first
	}
	return math.MaxInt64
}

func (e *cacheEntry) lastSendTime(track int) time.Duration {
	if _, last, _, ok := e.SendTimes(track); ok {
		return last
	}
	return -time.Hour
}
