package rtspcache

import (
	"math"
	"slices"
	"time"

	"weir/splitter/internal/vod/playout"
)

// Origins round timestamps, so two sessions give the same frame slightly different times. Where segments from different
// sessions meet, a frame could be in both or in neither.
const (
	spliceTolerance = time.Millisecond     // the largest difference between two sessions
	boundaryLead    = 2 * time.Millisecond // moves boundaries off the round times that many frames have
)

// segmentAt returns the number of the segment that contains a send time.
func segmentAt(due time.Duration) int {
	return int((due + boundaryLead) / playout.RecordingSegmentDuration)
}

// splice adjusts the next segment to its neighbors from other sessions, so that no frame is lost or repeated. last and
// following are this session's packets before and after the segment. Cache.mu must be held.
func (s *originSession) splice(all, last, following []playout.TimedPacket) []playout.TimedPacket {
	start := time.Duration(s.next)*playout.RecordingSegmentDuration - boundaryLead
	if c := s.foreignEntry(s.next - 1); c != nil {
		isCovered := func(x playout.TimedPacket) bool { return x.Due <= c.lastSendTime(x.Track)+spliceTolerance }
		all = slices.DeleteFunc(all, func(x playout.TimedPacket) bool {
			return x.Due < start+spliceTolerance && isCovered(x)
		})
		for _, x := range last {
			if x.Due >= start-spliceTolerance && !isCovered(x) {
				all = append(all, x)
			}
		}
	}
	end := start + playout.RecordingSegmentDuration
	if c := s.foreignEntry(s.next + 1); c != nil && !c.isPartial {
		isCovered := func(x playout.TimedPacket) bool { return x.Due >= c.firstSendTime(x.Track)-spliceTolerance }
		all = slices.DeleteFunc(all, func(x playout.TimedPacket) bool {
			return x.Due >= end-spliceTolerance && isCovered(x)
		})
		for _, x := range following {
			if x.Due < end+spliceTolerance && !isCovered(x) {
				all = append(all, x)
			}
		}
	}
	return all
}

// resumeOffset returns the offset at which a session should start in order to deliver segment n: that of the last
// cached keyframe before it. If asked to start between keyframes, some origins, such as GStreamer's, give all frames
// since the previous keyframe the same timestamp.
func (r *Recording) resumeOffset(n int) time.Duration {
	for last := n - 1; last >= max(0, n-lookaheadSegments) && r.entries[last] != nil; last-- {
		if _, pts, isKeyframe := r.entries[last].StartPosition(last,
			time.Duration(n)*playout.RecordingSegmentDuration); isKeyframe {
			return pts + spliceTolerance // any earlier, and the origin would pick the previous keyframe
		}
	}
	return r.nextSendTime(n - 1)
}

// nextSendTime estimates the send time of the first packet after segment n.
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

// foreignEntry returns segment n if another session has stored it, and otherwise nil.
func (s *originSession) foreignEntry(n int) *cacheEntry {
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
