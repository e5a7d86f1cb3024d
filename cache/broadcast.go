package cache

import (
	"path"
	"strings"
	"time"

	"weir/cache/media"
	"weir/cache/rules"
	"weir/proxy/playlist"
)

const (
	// lateAfter is how far behind a broadcast a listener may be who joins it: those who
	// come within that time share one.
	maxJoinDelay = 2 * time.Second
	// numberedAfter is the same where a number in the name may be that of a segment.
	maxNumberedJoinDelay = 4 * time.Second
)

// onAir reports whether an object is a broadcast that has been going for a while, so
// that nobody who comes now wants its beginning. Radio and television over HTTP look
// like a file without a length. They are told by their pace, and because neither their
// name nor a playlist calls them a piece of a stream. What has a validator is a file.
func (c *Cache) isOngoingBroadcast(o *object, m *meta, now time.Time) bool {
	if !m.mayBeBroadcast() {
		return false
	}
	since := now.Sub(m.Answered)
	if since < maxJoinDelay || since < maxNumberedJoinDelay && endsInNumber(m.Path) {
		return false
	}
	if name := media.TrimQuery(m.streamName()); c.live.streams.Lookup(name) != nil || endsInNumber(m.Path) && c.live.streams.Lookup(dirOf(name)) != nil {
		return false // listed, or in a folder where an MPD has its segments
	}
	return o.IsRealTime(since)
}

// mayAir reports whether an object may be a broadcast as far as its header and its name tell.
func (m *meta) mayBeBroadcast() bool {
	return m.Size < 0 && m.Class == media.Segment && !m.Verdict.Explicit && rules.ConditionalHeader(m.Header) == nil && !playlist.IsSegmentName(m.Path)
}

// endsInNumber reports whether a name ends in a number, its extension aside.
func endsInNumber(name string) bool {
	stem := strings.TrimSuffix(name, path.Ext(name))
	return stem != "" && '0' <= stem[len(stem)-1] && stem[len(stem)-1] <= '9'
}
