package media

import (
	"slices"
	"time"

	"weir/cache/keys"
)

// A stream is what is known of one playlist.
type trackedStream struct {
	name              string // see keys.Key.Stream
	host              string // keys.HostIn of it
	newest            *Playlist
	wasLive           bool                    // some version was live: one that has ended may go on
	segments          map[int64]listedSegment // by media sequence number: of the newest version, and of what slid out of it
	unnumbered        map[string]listedURI    // parts, init segments and variants by path, likewise
	inits             []keys.Target           // of the newest version that had any
	weight            int64                   // bytes, about
	maxWindow         int                     // segments in the longest version
	epochs            []string                // what Playlist.Life was, the newest last
	discontinuity     string                  // the last Playlist.Turn there was
	restarts          restartLimiter
	lastBeforeRestart int64 // the last number before a restart: up to it names may be stored from then; -1: no restart

	fetched, advanced time.Time // when the origin last sent it, and when there was something new in it
	requested         time.Time // when a viewer last asked for any of it

	recent    [32]int64 // of a stored one: the numbers asked for last, each plus 1
	recentPos int
}

// listed is a segment in a playlist: none where it is of another host or a gap.
type listedSegment struct {
	keys.Target
	since time.Time
}

// mention is something without a number, and the last number there was when it was listed.
type listedURI struct {
	keys.Target
	last int64
}

func newStream(name string, now time.Time) *trackedStream {
	return &trackedStream{name: name, host: keys.HostPrefix(name), segments: map[int64]listedSegment{}, unnumbered: map[string]listedURI{}, lastBeforeRestart: -1,
		fetched: now, advanced: now}
}

// A standing is how a version of a playlist stands to the newest one known.
type versionOrder uint8

const (
	newerVersion    versionOrder = iota // or the same, or as good
	lateVersion                         // an older one of the same stream, that was overtaken on its way
	restartedStream                     // of a stream that has begun anew
)

// compare says how a version stands to the newest. A number is of one segment for
// ever, and numbers do not go back (RFC 8216 §6.2.2); where they do, it can only
// be an older version, if what came behind it was not there long ago, or a new
// stream. What cannot be seen is a stream that begins anew with the same names at the same
// numbers and comes as far as the old one before anybody asks, if its playlist has no
// program time and each segment is as long as before.
func (t *trackedStream) compare(m *Playlist, now time.Time) versionOrder {
	if t.hasNewEpoch(m, now) || t.newest.Stored && m.Live() {
		return restartedStream
	}
	if !m.hasSequenceNumbers() {
		return newerVersion
	}
	known := 0
	for i, to := range m.Segments {
		l, ok := t.segments[m.First+int64(i)]
		if ok && to.Path != "" && l.Path != "" && to.Path != l.Path {
			return restartedStream
		}
		if ok {
			known++
		}
	}
	if m.contradicts(t.newest) && !t.restarts.isTooFrequent(now) {
		return restartedStream
	}
	if known > 0 && areDisjoint(t.inits, m.Inits) { // the segments they share need an init segment, too
		return restartedStream
	}
	soon := 3 * t.newest.Duration()
	if m.Last < t.newest.Last {
		next, ok := t.segments[m.Last+1]
		if ok && known == len(m.Segments) && now.Sub(next.since) <= soon {
			return lateVersion
		}
		return restartedStream
	}
	back := m.Parts < t.newest.Parts || m.Live() && !t.newest.Live()
	if m.Last == t.newest.Last && back && now.Sub(t.advanced) <= soon {
		return lateVersion
	}
	return newerVersion
}

// disjoint reports whether two lists of names, neither of them empty, have none in common.
func areDisjoint(a, b []keys.Target) bool {
	if len(a) == 0 || len(b) == 0 {
		return false
	}
	return !slices.ContainsFunc(a, func(x keys.Target) bool {
		return slices.ContainsFunc(b, func(y keys.Target) bool { return x.Path == y.Path })
	})
}

// reused returns the segments of a version whose names had other numbers until now,
// as encoders make them that write a fixed number of files in turn.
func (s *StreamTracker) reusedURIs(t *trackedStream, m *Playlist) []keys.Target {
	var stale []keys.Target
	path := func(i int64) string {
		if i < 0 || i >= int64(len(m.Segments)) {
			return ""
		}
		return m.Segments[i].Path
	}
	for i, to := range m.Segments {
		i := int64(i)
		p, ok := s.segments[t.indexKey(to)]
		if !ok || p.playlist != t.name || p.number == unnumbered || p.number == m.First+i {
			continue
		}
		ranges := path(i-1) == to.Path || path(i+1) == to.Path || path(p.number-m.First) == to.Path
		if !ranges { // of one file, which is the same under all its numbers
			stale = append(stale, to)
		}
	}
	return stale
}

// wanted reports whether a viewer has asked for anything of a live stream in the last
// two target durations.
func (t *trackedStream) isWatched(now time.Time) bool {
	return t.newest.Live() && !t.requested.IsZero() && now.Sub(t.requested) <= 2*t.newest.Duration()
}

// next returns what a newer version has that viewers will ask for now: the newest segment, and
// the part that is hinted at.
func (t *trackedStream) toPrefetch(m *Playlist) []keys.Target {
	var next []keys.Target
	if !m.Live() {
		return nil
	}
	if n := len(m.Segments); n > 0 && m.Last > t.newest.Last && m.Segments[n-1].Path != "" {
		next = append(next, m.Segments[n-1])
	}
	if _, known := t.unnumbered[m.Hint.Path]; m.Hint.Path != "" && !known {
		next = append(next, m.Hint)
	}
	return next
}

// movedBy reports whether a version has something that the newest has not.
func (t *trackedStream) isAdvancedBy(m *Playlist) bool {
	old := t.newest
	return m.Last > old.Last || m.Last == old.Last && m.Parts > old.Parts || m.Class != old.Class
}

// played reports whether a segment was asked for not long ago.
func (t *trackedStream) wasRequested(number int64) bool {
	return number >= 0 && slices.Contains(t.recent[:], number+1)
}

// uris returns all that is known of a stream.
func (t *trackedStream) uris() []keys.Target {
	var all []keys.Target
	for _, l := range t.segments {
		if l.Path != "" {
			all = append(all, l.Target)
		}
	}
	for _, p := range t.unnumbered {
		all = append(all, p.Target)
	}
	return all
}
