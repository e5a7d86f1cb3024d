package media

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/cache/internal/rules"
	"weir/cache/keys"
	"weir/proxy/format/playlist"
)

// Segment names get reused when an encoder restarts, a VOD asset is re-encoded or an init segment is rewritten. Only
// the playlist reveals this. An epoch is one run of a stream, within which a name keeps its content.

// A segmentTiming is the program date-time, duration and size of a segment. A difference under the same name indicates
// different content.
type segmentTiming struct {
	programTime int64 // Unix milliseconds; 0 if absent
	duration    time.Duration
	size        int64 // of its byte range; 0 for a whole file
}

// maxEpochs is how many runs of a stream (epochs, separated by encoder restarts) are remembered. One is not enough,
// because playlists may come alternately from redundant origins with different epochs.
const maxEpochs = 8

// setEpochSigns copies the segment timings and the last discontinuity from h to m. They are later compared between
// versions of the playlist to detect encoder restarts.
func (m *PlaylistSummary) setEpochSigns(h *playlist.HLS) {
	m.Stored = h.VOD
	if h.Stored && h.Skipped == 0 {
		m.Life = segmentChecksum(h)
	}
	m.Moments = slices.Grow(m.Moments, len(h.Segments))
	discontinuity := int64(-1)
	var next time.Time // a program date-time also dates the segments after it, up to a discontinuity
	for i, s := range h.Segments {
		if s.Break || !s.Time.IsZero() {
			next = s.Time
		}
		at := segmentTiming{duration: s.Length, size: s.Size}
		if !next.IsZero() {
			at.programTime, next = next.UnixMilli(), next.Add(s.Length)
		}
		m.Moments = append(m.Moments, at)
		if s.Break {
			discontinuity = m.First + int64(i)
		}
	}
	if h.Break {
		discontinuity = m.Last + 1
	}
	if discontinuity >= 0 {
		m.Turn = strconv.FormatInt(discontinuity, 10)
	}
}

// segmentChecksum hashes the durations, byte ranges and encryption of a playlist's segments. It leaves out queries,
// which may be tokens that change with each request.
func segmentChecksum(h *playlist.HLS) string {
	sum := fnv.New64a()
	var b []byte
	for _, s := range h.Segments {
		b = fmt.Appendln(b[:0], int64(s.Length), s.Offset, s.Size, s.Break, s.Init)
		for _, key := range s.Locks {
			b = fmt.Appendln(b, key.Method, key.IV, TrimQuery(key.URI))
		}
		sum.Write(b)
	}
	return strconv.FormatUint(sum.Sum64(), 16)
}

// SetETag makes the ETag of a VOD playlist or static MPD part of its epoch, because re-encoding can produce the same
// text. It does nothing if text has queries: tokens in them would change the ETag too.
func (m *PlaylistSummary) SetETag(h http.Header, text []byte) {
	_, text, _ = bytes.Cut(text, []byte("\n")) // the first line may be an XML declaration
	if etag := h.Get("Etag"); etag != "" && (m.Class == VODPlaylist || m.Class == StaticMPD) &&
		!bytes.Contains(text, []byte("?")) {
		m.Life += " " + strconv.FormatUint(uint64(crc32.ChecksumIEEE([]byte(strings.TrimPrefix(etag, "W/")))), 16)
	}
}

// minLastModifiedAge is the least age at which Last-Modified is trusted. A playlist that is generated per request
// always has the current time.
const minLastModifiedAge = 5 * time.Second

// SetLastModified records when a VOD playlist or static MPD was written, converted to the edge's clock. A change of
// Last-Modified means that the segments may have been replaced.
func (m *PlaylistSummary) SetLastModified(h http.Header, responseTime time.Time) {
	lastModified, ok := rules.HeaderDate(h, "Last-Modified")
	ago := rules.DateOf(h, responseTime).Sub(lastModified)
	if !ok || ago < minLastModifiedAge || m.Class != VODPlaylist && m.Class != StaticMPD {
		return
	}
	m.Life += " " + lastModified.String()
	m.Begun = responseTime.Add(-ago)
}

// ValidSince returns the earliest time at which the listed segments can have existed. Anything cached under their names
// before then is from another epoch. It returns the zero time if that is unknown.
func (m *PlaylistSummary) ValidSince(now time.Time) time.Time {
	switch m.Class {
	case LivePlaylist:
	case VODPlaylist, LiveMPD, StaticMPD:
		return m.Begun
	default:
		return time.Time{}
	}
	long := 3 * m.Duration()
	for _, at := range m.Moments {
		long += max(at.duration, m.Duration())
	}
	return now.Add(-long)
}

// IsLive reports whether the class is a live playlist or a dynamic MPD.
func (cl FileClass) IsLive() bool { return cl == LivePlaylist || cl == LiveMPD }

// hasNewEpoch reports whether m belongs to a run of the stream (an epoch) that has not been seen before, which
// indicates a restart. It is false for the first epoch seen, and when a live stream has just ended.
func (t *trackedStream) hasNewEpoch(m *PlaylistSummary, now time.Time) bool {
	if m.Life == "" || len(t.epochs) == 0 || t.newest.Class.IsLive() && !m.Class.IsLive() {
		return false
	}
	return !slices.Contains(t.epochs, m.Life) && !t.restarts.isTooFrequent(now)
}

// A streamRestartLimiter counts how often a stream appears to restart, so that implausibly frequent restarts can be
// ignored.
type streamRestartLimiter struct {
	last  time.Time
	rapid int // consecutive signs less than a minute apart
}

// isTooFrequent records an apparent restart of the stream, and reports whether to ignore it. With some origins every
// playlist looks like a restart, which would cause all segments to be revalidated constantly.
func (n *streamRestartLimiter) isTooFrequent(now time.Time) bool {
	if now.Sub(n.last) < time.Minute {
		n.rapid++
	} else {
		n.rapid = 0
	}
	n.last = now
	return n.rapid >= 3
}

// recordEpoch remembers which run of the stream (epoch) playlist m belongs to, and its last discontinuity, so that a
// later restart can be detected.
func (t *trackedStream) recordEpoch(m *PlaylistSummary) {
	if m.Life != "" && !slices.Contains(t.epochs, m.Life) {
		t.epochs = append(t.epochs[max(0, len(t.epochs)+1-maxEpochs):], m.Life)
	}
	t.discontinuity = cmp.Or(m.Turn, t.discontinuity)
}

// contradicts reports whether two versions of a playlist disagree on a segment's size, duration or date-time.
func (m *PlaylistSummary) contradicts(other *PlaylistSummary) bool {
	slack := 50 * time.Millisecond
	if m.Live() {
		slack = m.Duration() / 2
	}
	for n := max(m.First, other.First); n <= min(m.Last, other.Last); n++ {
		a, b := m.Moments[n-m.First], other.Moments[n-other.First]
		if a.size != b.size {
			return true
		}
		if a.duration > 0 && b.duration > 0 && (a.duration-b.duration).Abs() > slack {
			return true
		}
		if offset := time.Duration(a.programTime-b.programTime) * time.Millisecond; a.programTime != 0 &&
			b.programTime != 0 && offset.Abs() > m.Duration() {
			return true
		}
	}
	return false
}

// rewrittenURIs returns the files that may have been overwritten although the stream continues: for HLS, the init
// segments after a new or possibly missed discontinuity; for DASH, the segment directories after a new Period.
func (t *trackedStream) rewrittenURIs(m *PlaylistSummary, now time.Time) []keys.RequestTarget {
	missed := m.hasSequenceNumbers() && m.First > t.newest.Last+1
	if !missed && (m.Turn == "" || m.Turn == t.discontinuity) {
		return nil
	}
	switch {
	case m.hasSequenceNumbers():
		return m.Inits
	case t.restarts.isTooFrequent(now):
		return nil
	}
	return m.Pieces
}

// isReencoded reports whether a VOD playlist that is new to the tracker gives its segments other durations or another
// encryption than it did under a different query, such as ?v=1.
func (s *StreamTracker) isReencoded(t *trackedStream, m *PlaylistSummary) bool {
	if m.Class != VODPlaylist || len(m.Segments) == 0 {
		return false
	}
	other, number := s.find(t.indexKey(m.Segments[0]))
	if other == nil || number != m.First || TrimQuery(other.name) != TrimQuery(t.name) {
		return false
	}
	old := other.newest
	differs := m.contradicts(old) || len(m.encryptionKeys) != len(old.encryptionKeys)
	return differs && m.Last == old.Last // another length suggests a clip, or a viewer's own ads
}

// mayHaveRestarted reports whether an encoder has had the time since the last fetch to start over and reach the end of
// m, whereas one that kept running would be further. Segments are assumed to last half of the target duration or more.
func (t *trackedStream) mayHaveRestarted(m *PlaylistSummary, now time.Time) bool {
	if !m.Live() || !t.newest.Live() {
		return false
	}
	elapsed := now.Sub(t.fetched).Seconds() / m.Duration().Seconds() // in target durations
	return elapsed >= float64(m.Last)/2 && elapsed > float64(m.Last-t.newest.Last)+1.5
}
