package media

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"time"

	"weir/cache/keys"
	"weir/cache/rules"
	"weir/proxy/playlist"
)

// Names are used again: an encoder is started anew, a film is encoded again, an init
// segment is rewritten. Nothing says so of the names themselves, but playlists tell.

// A moment is what a playlist says of the time of a segment: no two segments of a name
// have both the same.
type segmentTiming struct {
	programTime int64 // program time, Unix ms; 0 if it is not said
	duration    time.Duration
}

// maxLives is how many lives of a stream are remembered. Origins that stand beside each
// other may tell different ones in turn.
const maxEpochs = 8

// begunIn notes what an HLS playlist tells of its stream's beginnings.
func (m *Playlist) setEpochSigns(h *playlist.HLS) {
	m.Stored = h.VOD
	discontinuity := int64(-1)
	for i, s := range h.Segments {
		at := segmentTiming{duration: s.Length}
		if !s.Time.IsZero() {
			at.programTime = s.Time.UnixMilli()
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

// madeNow is how old a playlist is at most that is made for each request: its date says
// nothing.
const minLastModifiedAge = 5 * time.Second

// Dated notes when a playlist was written, by the edge's clock. What is stored has
// another life when it is written again.
func (m *Playlist) SetLastModified(h http.Header, responseTime time.Time) {
	written, ok := rules.HeaderDate(h, "Last-Modified")
	ago := rules.DateOf(h, responseTime).Sub(written)
	if !ok || ago < minLastModifiedAge || m.Class != VODPlaylist && m.Class != StaticMPD {
		return
	}
	m.Life += " " + written.String()
	m.Begun = responseTime.Add(-ago)
}

// Since is from when on the segments of a playlist can be: what was stored under their
// names before is something else. It is the zero time if nobody knows.
func (m *Playlist) ValidSince(now time.Time) time.Time {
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

// GoesOn reports whether a class is of what is not complete.
func (cl Class) IsLive() bool { return cl == LivePlaylist || cl == LiveMPD }

// reborn reports whether a version is of another life than all that were seen. That
// a live stream ends, or a film is listed for the first time, begins none.
func (t *trackedStream) hasNewEpoch(m *Playlist, now time.Time) bool {
	if m.Life == "" || len(t.epochs) == 0 || t.newest.Class.IsLive() && !m.Class.IsLive() {
		return false
	}
	return !slices.Contains(t.epochs, m.Life) && !t.restarts.isTooFrequent(now)
}

// The news are signs that a stream has begun anew, or a part of it.
type restartLimiter struct {
	last  time.Time
	rapid int // how many came within a minute of the one before
}

// usual notes a sign, and reports whether there are so many that they mean nothing: some origins
// make them for each request. Heeded, they would have all viewers' segments validated.
func (n *restartLimiter) isTooFrequent(now time.Time) bool {
	if now.Sub(n.last) < time.Minute {
		n.rapid++
	} else {
		n.rapid = 0
	}
	n.last = now
	return n.rapid >= 3
}

// remember notes the life and the turn of the newest version.
func (t *trackedStream) recordEpoch(m *Playlist) {
	if m.Life != "" && !slices.Contains(t.epochs, m.Life) {
		t.epochs = append(t.epochs[max(0, len(t.epochs)+1-maxEpochs):], m.Life)
	}
	t.discontinuity = cmp.Or(m.Turn, t.discontinuity)
}

// contradicts reports whether two versions say different things of a segment that both
// have: when it was, or how long it is.
func (m *Playlist) contradicts(other *Playlist) bool {
	slack := 50 * time.Millisecond
	if m.Live() {
		slack = m.Duration() / 2
	}
	for n := max(m.First, other.First); n <= min(m.Last, other.Last); n++ {
		a, b := m.Moments[n-m.First], other.Moments[n-other.First]
		if a.duration > 0 && b.duration > 0 && (a.duration-b.duration).Abs() > slack {
			return true
		}
		if offset := time.Duration(a.programTime-b.programTime) * time.Millisecond; a.programTime != 0 && b.programTime != 0 && offset.Abs() > m.Duration() {
			return true
		}
	}
	return false
}

// rewritten returns what may have been written again since the newest version, though
// the stream goes on: init segments behind a discontinuity, or one that nobody has seen;
// of an MPD, all in its folders where there is a new Period.
func (t *trackedStream) rewrittenURIs(m *Playlist, now time.Time) []keys.Target {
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
