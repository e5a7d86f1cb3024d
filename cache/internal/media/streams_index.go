package media

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"weir/cache/keys"
)

// TrimQuery returns name without its query.
func TrimQuery(name string) string {
	b, _, _ := strings.Cut(name, "?")
	return b
}

// indexKey returns the key of a listed URI in StreamTracker.segments.
func (t *trackedStream) indexKey(listed keys.RequestTarget) string {
	return t.host + keys.EscapePath(listed.Path)
}

// find returns the stream whose playlist or segment has the given name and, for a segment, its sequence number.
func (s *StreamTracker) find(name string) (*trackedStream, int64) {
	for _, p := range []string{name, TrimQuery(name)} {
		if t, ok := s.streams.Peek(p); ok {
			return t, unnumbered
		}
	}
	p, ok := s.segments[TrimQuery(name)]
	if !ok {
		return nil, 0
	}
	t, _ := s.streams.Peek(p.playlist)
	return t, p.number
}

// setNewest makes m the newest version of the playlist t. uris are the URIs that m newly lists. names is the same list
// without the URIs in which only the query has changed, and without further byte ranges of a file.
func (s *StreamTracker) setNewest(
	t *trackedStream, m *PlaylistSummary, now time.Time,
) (uris, names []keys.RequestTarget) {
	var ranged rangesByFile
	if t.newest != nil {
		ranged = t.newest.ranges
	}
	note := func(old, listed keys.RequestTarget) {
		if old != listed {
			uris = append(uris, listed)
		}
		if old.Path != listed.Path && ranged[listed] == nil {
			names = append(names, listed)
		}
	}
	for i := t.unchanged(m); i < len(m.Segments); i++ {
		n, to := m.First+int64(i), m.Segments[i]
		l, ok := t.segments[n]
		if ok {
			t.segmentWeight -= t.weightOf(l.RequestTarget)
		} else {
			l.since = now
		}
		if to.Path != "" {
			note(l.RequestTarget, to)
			s.index(t, to, n)
			l.RequestTarget = to
		}
		t.segments[n] = l
		t.segmentWeight += t.weightOf(l.RequestTarget)
	}
	t.isDisplaced = false
	for _, to := range slices.Concat(m.Pieces, m.Variants, m.encryptionKeys) {
		note(t.unnumbered[to.Path].RequestTarget, to)
		t.unnumbered[to.Path] = unsequencedURI{to, m.Last}
	}
	s.indexUnnumbered(t, m.Pieces) // not the variants, which are tracked as separate streams
	s.prune(t, m)
	t.newest = m
	t.recordEpoch(m)
	if len(m.Inits) > 0 { // a delta update may omit them
		t.inits = m.Inits
	}
	s.updateWeight(t)
	return uris, names
}

// index adds a segment of t to the index.
func (s *StreamTracker) index(t *trackedStream, listed keys.RequestTarget, number int64) {
	name := t.indexKey(listed)
	if p, ok := s.segments[name]; ok && p.playlist != t.name {
		if other, ok := s.streams.Peek(p.playlist); ok {
			other.isDisplaced = true
		}
	}
	s.segments[name] = segmentPosition{t.name, number}
}

// entryWeight is the bytes of a map entry without its strings. It allows for the growth of the maps.
const entryWeight = 350

// weightOf estimates the memory of a listed URI, whose name is stored in both the playlist and the index.
func (t *trackedStream) weightOf(listed keys.RequestTarget) int64 {
	return entryWeight + int64(len(t.host)+2*len(listed.Path)+len(listed.Query))
}

// updateWeight estimates the memory that t uses.
func (s *StreamTracker) updateWeight(t *trackedStream) {
	m := t.newest
	weight := t.segmentWeight + int64(1024+len(t.name)+len(m.Turn)+len(t.discontinuity))
	for _, list := range [][]keys.RequestTarget{m.Pieces, m.Variants, m.encryptionKeys, t.inits} { // may repeat a URI
		for _, uri := range list {
			weight += int64(32 + len(uri.Path) + len(uri.Query))
		}
	}
	for _, p := range t.unnumbered {
		weight += t.weightOf(p.RequestTarget)
	}
	for file, list := range m.ranges {
		weight += entryWeight + int64(len(file.Path)+len(file.Query)+16*cap(list))
	}
	for _, clock := range m.Clocks {
		weight += int64(40 + len(clock.Target.Path) + len(clock.Target.Query))
	}
	for i := range m.Tracks {
		weight += int64(m.Tracks[i].Size())
	}
	s.weight += weight - t.weight
	t.weight = weight
}

// indexUnnumbered indexes partial and init segments. It keeps the entry of a full segment with the same name, because a
// part may be a byte range of its segment.
func (s *StreamTracker) indexUnnumbered(t *trackedStream, pieces []keys.RequestTarget) {
	for _, to := range pieces {
		name := t.indexKey(to)
		if p, ok := s.segments[name]; !ok || p.number == unnumbered {
			s.segments[name] = segmentPosition{t.name, unnumbered}
		}
	}
}

// prune forgets the segments that left the playlist more than two playlist lengths before its next version m. It keeps
// more recent ones, because players and downstream caches that lag behind still request them.
func (s *StreamTracker) prune(t *trackedStream, m *PlaylistSummary) {
	const keptWindows = 3
	old := cmp.Or(t.newest, m)
	pruned := old.Last - keptWindows*int64(t.maxWindow) // by the previous call
	t.maxWindow = max(t.maxWindow, len(m.Segments), 8)
	if !m.hasSequenceNumbers() {
		return
	}
	oldest := m.Last - keptWindows*int64(t.maxWindow)
	for n := pruned + 1; n <= min(oldest, old.Last); n++ {
		if l, ok := t.segments[n]; ok {
			delete(t.segments, n)
			t.segmentWeight -= t.weightOf(l.RequestTarget)
			s.unindex(t, l.RequestTarget, n)
		}
	}
	for path, p := range t.unnumbered {
		if p.last <= oldest {
			delete(t.unnumbered, path)
			s.unindex(t, p.RequestTarget, unnumbered)
		}
	}
}

// unindex removes a segment from the index, unless its entry now belongs to another stream or sequence number.
func (s *StreamTracker) unindex(t *trackedStream, listed keys.RequestTarget, number int64) {
	name := t.indexKey(listed)
	if s.segments[name] == (segmentPosition{t.name, number}) {
		delete(s.segments, name)
	}
}

// unindexAll removes all segments of t from the index.
func (s *StreamTracker) unindexAll(t *trackedStream) {
	for n, l := range t.segments {
		s.unindex(t, l.RequestTarget, n)
	}
	for _, p := range t.unnumbered {
		s.unindex(t, p.RequestTarget, unnumbered)
	}
}

// Paths returns the names of the tracked playlists.
func (s *StreamTracker) Paths() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.streams.Keys()
}
