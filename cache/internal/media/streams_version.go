package media

import (
	"slices"
	"time"

	"weir/cache/keys"
	"weir/proxy/traffic/manifest"
)

// A trackedStream is the state of one playlist in a StreamTracker.
type trackedStream struct {
	name    string // see keys.Key.Stream
	host    string // keys.HostPrefix of name
	newest  *PlaylistSummary
	wasLive bool // some version was live, so an ended playlist may resume
	// by media sequence number, including those that recently left the playlist
	segments          map[int64]listedSegment
	unnumbered        map[string]unsequencedURI // partial segments, init segments and variants, by path
	inits             []keys.RequestTarget      // from the newest version that listed any
	weight            int64                     // estimated bytes
	segmentWeight     int64                     // the share of segments in weight
	maxWindow         int                       // number of segments in the longest version
	epochs            []string                  // past values of PlaylistSummary.Life, newest last
	discontinuity     string                    // the last non-empty PlaylistSummary.Turn
	restarts          streamRestartLimiter
	lastBeforeRestart int64 // highest sequence number before a restart, or -1

	fetched, advanced time.Time // when the playlist was last fetched, and when it last advanced
	requested         time.Time // when a viewer last requested the playlist or a segment

	recent    [32]int64 // VOD only: ring of the last requested sequence numbers, each plus 1
	recentPos int

	isReusing bool // its last new segments had the names of earlier ones, and no discontinuity has followed
	// isDisplaced says that another playlist has taken over one of its segments in StreamTracker.segments since newest.
	isDisplaced bool
}

// A listedSegment is a segment and the time when it first appeared in the playlist. Its RequestTarget is zero for a gap
// or another host.
type listedSegment struct {
	keys.RequestTarget
	since time.Time
}

// An unsequencedURI is a playlist URI that has no media sequence number, such as a partial or init segment. last is the
// highest sequence number in the most recent playlist that listed it.
type unsequencedURI struct {
	keys.RequestTarget
	last int64
}

func newStream(name string, now time.Time) *trackedStream {
	return &trackedStream{name: name, host: keys.HostPrefix(name), segments: map[int64]listedSegment{},
		unnumbered: map[string]unsequencedURI{}, lastBeforeRestart: -1,
		fetched: now, advanced: now}
}

// A playlistRecency says whether a fetched playlist is newer than the newest known version, is older, or comes from a
// restarted stream.
type playlistRecency uint8

const (
	newerVersion    playlistRecency = iota // or equal
	lateVersion                            // an older version that arrived out of order
	restartedStream                        // a version of a restarted stream
)

// compare relates m to the newest known version. A sequence number always denotes the same segment and never decreases
// (RFC 8216 §6.2.2). A playlist that goes back is therefore a late response or a restart; see lags.
//
// A restart goes undetected if the new stream has the same names, numbers and durations, has no program date-time, and
// catches up with the old one between two fetches.
func (t *trackedStream) compare(m *PlaylistSummary, now time.Time) playlistRecency {
	if t.hasNewEpoch(m, now) || t.newest.Stored && m.Live() {
		return restartedStream
	}
	if t.isLateMPD(m, now) {
		return lateVersion
	}
	if !m.hasSequenceNumbers() {
		return newerVersion
	}
	known, isSameMedia := t.overlap(m)
	switch {
	case !isSameMedia, m.contradicts(t.newest) && !t.restarts.isTooFrequent(now):
		return restartedStream
	case t.lags(m, known, now):
		return lateVersion
	case m.Last < t.newest.Last:
		return restartedStream
	}
	return newerVersion
}

// progress returns the position of the newest version; see PlaylistSummary.position.
func (t *trackedStream) progress() (g manifest.Progress, ok bool) {
	p, ok := t.newest.position()
	return manifest.Progress{Position: p, Since: t.advanced}, ok
}

// isLateMPD reports whether m is a slightly older version of the newest live MPD.
func (t *trackedStream) isLateMPD(m *PlaylistSummary, now time.Time) bool {
	g, _ := t.progress()
	isSameRun := m.timeline.Next > 0 && m.Class == t.newest.Class && m.Life == t.newest.Life
	return isSameRun && m.timeline.CanCatchUp(g.Position) && g.Supersedes(m.timeline, false, now)
}

// unchanged returns how many segments at the start of m are as in the newest version. In a long window those are
// nearly all, and the maps have them already.
func (t *trackedStream) unchanged(m *PlaylistSummary) (n int) {
	if t.newest == nil || t.isDisplaced || m.First < t.newest.First || m.First > t.newest.Last {
		return 0
	}
	old := t.newest.Segments[m.First-t.newest.First:]
	for n < min(len(old), len(m.Segments)) && old[n] == m.Segments[n] {
		n++
	}
	return n
}

// overlap counts the segments of m whose sequence numbers are tracked, and reports whether they still have the same
// names and init segment.
func (t *trackedStream) overlap(m *PlaylistSummary) (known int, isSameMedia bool) {
	known = t.unchanged(m)
	for i := known; i < len(m.Segments); i++ {
		to := m.Segments[i]
		l, ok := t.segments[m.First+int64(i)]
		if ok && to.Path != "" && l.Path != "" && to.Path != l.Path {
			return 0, false
		}
		if ok {
			known++
		}
	}
	return known, known == 0 || !areDisjoint(t.inits, m.Inits)
}

// lags reports whether m, of whose segments known are tracked, is a slightly older version of the newest playlist. It
// is if the segments that it lacks appeared only recently, or if a restarted encoder would not have had the time to
// produce those that it lists.
func (t *trackedStream) lags(m *PlaylistSummary, known int, now time.Time) bool {
	old, soon := t.newest, manifest.StallTime(t.newest.Duration())
	if m.Last >= old.Last {
		back := m.Parts < old.Parts || m.Live() && !old.Live()
		return m.Last == old.Last && back && now.Sub(t.advanced) <= soon
	}
	next, ok := t.segments[m.Last+1]
	if !ok {
		return false
	}
	if known == len(m.Segments) && now.Sub(next.since) <= soon {
		return true
	}
	var listed time.Duration
	for i := 1; i < len(m.Moments); i++ { // an encoder writes its first playlist after one segment
		listed += m.Moments[i].duration
	}
	return m.Live() && m.First > 0 && known > 0 && now.Sub(t.advanced) < listed
}

// areDisjoint reports whether a and b are both non-empty and have no path in common.
func areDisjoint(a, b []keys.RequestTarget) bool {
	if len(a) == 0 || len(b) == 0 {
		return false
	}
	return !slices.ContainsFunc(a, func(x keys.RequestTarget) bool {
		return slices.ContainsFunc(b, func(y keys.RequestTarget) bool { return x.Path == y.Path })
	})
}

// reusedURIs returns the segments of m whose names were previously listed under other sequence numbers. Some encoders
// cycle through a fixed set of file names.
func (s *StreamTracker) reusedURIs(t *trackedStream, m *PlaylistSummary) []keys.RequestTarget {
	var stale []keys.RequestTarget
	path := func(i int64) string {
		if i < 0 || i >= int64(len(m.Segments)) {
			return ""
		}
		return m.Segments[i].Path
	}
	for i := int64(t.unchanged(m)); i < int64(len(m.Segments)); i++ {
		to := m.Segments[i]
		p, ok := s.segments[t.indexKey(to)]
		if ok && p.playlist != t.name {
			p.number, ok = t.earlierNumberOf(to, m.First+i)
		}
		if !ok || p.number == unnumbered || p.number == m.First+i {
			continue
		}
		ranges := path(i-1) == to.Path || path(i+1) == to.Path || path(p.number-m.First) == to.Path
		if !ranges { // byte ranges of one file share its name legitimately
			stale = append(stale, to)
		}
	}
	return stale
}

// earlierNumberOf returns another number under which the playlist has had a segment that it lists for the first time.
// The tracker's index does not know that if each viewer has a playlist URL of its own.
func (t *trackedStream) earlierNumberOf(segment keys.RequestTarget, number int64) (_ int64, ok bool) {
	const maxNew = 16 // each costs a scan
	if number <= t.newest.Last || number > t.newest.Last+maxNew {
		return 0, false
	}
	for n, listed := range t.segments {
		if listed.RequestTarget == segment {
			return n, true
		}
	}
	return 0, false
}

// isWatched reports whether the stream is live and a viewer requested any of it within two target durations.
func (t *trackedStream) isWatched(now time.Time) bool {
	return t.newest.Live() && !t.requested.IsZero() && now.Sub(t.requested) <= 2*t.newest.Duration()
}

// toPrefetch returns what players will request after they receive m: its new last segment and its new preload hint.
func (t *trackedStream) toPrefetch(m *PlaylistSummary) []keys.RequestTarget {
	var next []keys.RequestTarget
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

// isAdvancedBy reports whether m adds a segment or part to the stream, or changes its class.
func (t *trackedStream) isAdvancedBy(m *PlaylistSummary) bool {
	old := t.newest
	hasMore := m.Last > old.Last || m.Last == old.Last && m.Parts > old.Parts
	return hasMore || m.timeline.Next != old.timeline.Next || m.Class != old.Class
}

// wasRequested reports whether the segment with the given sequence number was requested recently.
func (t *trackedStream) wasRequested(number int64) bool {
	return number >= 0 && slices.Contains(t.recent[:], number+1)
}

// uris returns all tracked URIs of the stream.
func (t *trackedStream) uris() []keys.RequestTarget {
	var all []keys.RequestTarget
	for _, l := range t.segments {
		if l.Path != "" {
			all = append(all, l.RequestTarget)
		}
	}
	for _, p := range t.unnumbered {
		all = append(all, p.RequestTarget)
	}
	return all
}
