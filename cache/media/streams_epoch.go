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
type moment struct {
	at     int64 // program time, Unix ms; 0 if it is not said
	length time.Duration
}

// maxLives is how many lives of a stream are remembered. Origins that stand beside each
// other may tell different ones in turn.
const maxLives = 8

// begunIn notes what an HLS playlist tells of its stream's beginnings.
func (m *Playlist) begunIn(h *playlist.HLS) {
	m.Stored = h.VOD
	turn := int64(-1)
	for i, s := range h.Segments {
		at := moment{length: s.Length}
		if !s.Time.IsZero() {
			at.at = s.Time.UnixMilli()
		}
		m.Moments = append(m.Moments, at)
		if s.Break {
			turn = m.First + int64(i)
		}
	}
	if h.Break {
		turn = m.Last + 1
	}
	if turn >= 0 {
		m.Turn = strconv.FormatInt(turn, 10)
	}
}

// madeNow is how old a playlist is at most that is made for each request: its date says
// nothing.
const madeNow = 5 * time.Second

// Dated notes when a playlist was written, by the edge's clock. What is stored has
// another life when it is written again.
func (m *Playlist) SetLastModified(h http.Header, answered time.Time) {
	written, ok := rules.HeaderDate(h, "Last-Modified")
	ago := rules.DateOf(h, answered).Sub(written)
	if !ok || ago < madeNow || m.Class != VODPlaylist && m.Class != StaticMPD {
		return
	}
	m.Life += " " + written.String()
	m.Begun = answered.Add(-ago)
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
		long += max(at.length, m.Duration())
	}
	return now.Add(-long)
}

// GoesOn reports whether a class is of what is not complete.
func (cl Class) IsLive() bool { return cl == LivePlaylist || cl == LiveMPD }

// reborn reports whether a version is of another life than all that were seen. That
// a live stream ends, or a film is listed for the first time, begins none.
func (t *stream) reborn(m *Playlist, now time.Time) bool {
	if m.Life == "" || len(t.lives) == 0 || t.newest.Class.IsLive() && !m.Class.IsLive() {
		return false
	}
	return !slices.Contains(t.lives, m.Life) && !t.news.usual(now)
}

// The news are signs that a stream has begun anew, or a part of it.
type news struct {
	last  time.Time
	quick int // how many came within a minute of the one before
}

// usual notes a sign, and reports whether there are so many that they mean nothing: some origins
// make them for each request. Heeded, they would have all viewers' segments validated.
func (n *news) usual(now time.Time) bool {
	if now.Sub(n.last) < time.Minute {
		n.quick++
	} else {
		n.quick = 0
	}
	n.last = now
	return n.quick >= 3
}

// remember notes the life and the turn of the newest version.
func (t *stream) remember(m *Playlist) {
	if m.Life != "" && !slices.Contains(t.lives, m.Life) {
		t.lives = append(t.lives[max(0, len(t.lives)+1-maxLives):], m.Life)
	}
	t.turned = cmp.Or(m.Turn, t.turned)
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
		if a.length > 0 && b.length > 0 && (a.length-b.length).Abs() > slack {
			return true
		}
		if apart := time.Duration(a.at-b.at) * time.Millisecond; a.at != 0 && b.at != 0 && apart.Abs() > m.Duration() {
			return true
		}
	}
	return false
}

// rewritten returns what may have been written again since the newest version, though
// the stream goes on: init segments behind a discontinuity, or one that nobody has seen;
// of an MPD, all in its folders where there is a new Period.
func (t *stream) rewritten(m *Playlist, now time.Time) []keys.Target {
	missed := m.numbered() && m.First > t.newest.Last+1
	if !missed && (m.Turn == "" || m.Turn == t.turned) {
		return nil
	}
	switch {
	case m.numbered():
		return m.Inits
	case t.news.usual(now):
		return nil
	}
	return m.Pieces
}
