package cache

import (
	"net/http"
	"strings"
	"time"

	"weir/cache/internal/live"
	"weir/cache/media"
	"weir/cache/rules"
	"weir/proxy/playlist"
)

const (
	// maxJoinDelay is how long after the start of a continuous live stream, such as HTTP radio, a new viewer may still
	// get it from its first byte. Viewers that arrive within that time share one origin request.
	maxJoinDelay = 2 * time.Second
	// maxNumberedJoinDelay is used instead of maxJoinDelay if the file name ends in a number, because such a file may
	// be a media segment and not a continuous stream.
	maxNumberedJoinDelay = 4 * time.Second
)

// isOngoingBroadcast reports whether o is a continuous live stream that started too long ago for a new viewer to join
// at its first byte. Radio and TV over HTTP look like files without a Content-Length. They are recognized by their low
// bit rate, by the lack of a validator, and because neither their name nor a playlist marks them as a segment.
func (c *Cache) isOngoingBroadcast(o *object, m *objectMetadata, now time.Time) bool {
	if !m.mayBeBroadcast() {
		return false
	}
	since := now.Sub(m.Answered)
	if since < maxJoinDelay || since < maxNumberedJoinDelay && live.EndsInNumber(m.Path) {
		return false
	}
	return c.live.ManifestOf(m.streamName()) == nil && o.IsRealTime(since)
}

// mayBeBroadcast reports whether the object's headers and name are consistent with a continuous live stream.
func (m *objectMetadata) mayBeBroadcast() bool {
	return m.Size < 0 && m.Class == media.Segment && !m.Verdict.Explicit && rules.ConditionalHeader(m.Header) == nil &&
		!playlist.IsSegmentName(m.Path)
}

// isICY reports whether a response comes from an Icecast or SHOUTcast stream.
func isICY(h http.Header) bool {
	for name := range h {
		if strings.HasPrefix(name, "Icy-") {
			return true
		}
	}
	return false
}
