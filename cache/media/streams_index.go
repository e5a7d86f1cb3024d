package media

import (
	"slices"
	"strings"
	"time"

	"weir/cache/keys"
)

// Bare returns a name without its query.
func TrimQuery(name string) string {
	b, _, _ := strings.Cut(name, "?")
	return b
}

// of is the bare name of what a stream lists: it is of the same host.
func (t *trackedStream) indexKey(listed keys.Target) string {
	return t.host + keys.EscapePath(listed.Path)
}

// find returns the stream that a name is that of, or of a segment of, and then
// its number.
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

// take makes a version the newest of its stream. It returns the URIs that were
// not listed before, and those of them whose names were not either.
func (s *StreamTracker) setNewest(t *trackedStream, m *Playlist, now time.Time) (uris, names []keys.Target) {
	note := func(old, listed keys.Target) {
		if old != listed {
			uris = append(uris, listed)
		}
		if old.Path != listed.Path {
			names = append(names, listed)
		}
	}
	for i, to := range m.Segments {
		n := m.First + int64(i)
		l, ok := t.segments[n]
		if !ok {
			l.since = now
		}
		if to.Path != "" {
			note(l.Target, to)
			s.segments[t.indexKey(to)] = segmentRef{t.name, n}
			l.Target = to
		}
		t.segments[n] = l
	}
	for _, to := range slices.Concat(m.Pieces, m.Variants) {
		note(t.unnumbered[to.Path].Target, to)
		t.unnumbered[to.Path] = listedURI{to, m.Last}
	}
	s.indexUnnumbered(t, m.Pieces) // a variant is a stream of its own
	t.newest = m
	t.recordEpoch(m)
	if len(m.Inits) > 0 { // a delta update may have none
		t.inits = m.Inits
	}
	s.prune(t)
	s.updateWeight(t)
	return uris, names
}

// weigh counts what a stream costs, about: tables grow by doubling, and names stand
// in them with their host, beside what the playlist itself holds.
func (s *StreamTracker) updateWeight(t *trackedStream) {
	const each = 350
	m := t.newest
	weight := int64(1024 + len(t.name) + len(m.Turn) + len(t.discontinuity))
	for _, list := range [][]keys.Target{m.Pieces, m.Variants, t.inits} { // these may repeat a URI
		for _, uri := range list {
			weight += int64(32 + len(uri.Path) + len(uri.Query))
		}
	}
	for _, l := range t.segments {
		weight += each + int64(len(t.host)+2*len(l.Path)+len(l.Query))
	}
	for _, p := range t.unnumbered {
		weight += each + int64(len(t.host)+2*len(p.Path)+len(p.Query))
	}
	s.weight += weight - t.weight
	t.weight = weight
}

// enter gives places to what has no numbers, unless it has one with a number: a
// part may be a range of its segment.
func (s *StreamTracker) indexUnnumbered(t *trackedStream, pieces []keys.Target) {
	for _, to := range pieces {
		name := t.indexKey(to)
		if p, ok := s.segments[name]; !ok || p.number == unnumbered {
			s.segments[name] = segmentRef{t.name, unnumbered}
		}
	}
}

// prune drops what is long gone from a playlist: it is remembered for another two
// lengths of the playlist, because players are late and caches later.
func (s *StreamTracker) prune(t *trackedStream) {
	t.maxWindow = max(t.maxWindow, len(t.newest.Segments), 8)
	if !t.newest.hasSequenceNumbers() {
		return
	}
	oldest := t.newest.Last - 3*int64(t.maxWindow)
	for n, l := range t.segments {
		if n <= oldest || n > t.newest.Last {
			delete(t.segments, n)
			s.unindex(t, l.Target, n)
		}
	}
	for path, p := range t.unnumbered {
		if p.last <= oldest {
			delete(t.unnumbered, path)
			s.unindex(t, p.Target, unnumbered)
		}
	}
}

// leave gives up a place, if it has not become that of another.
func (s *StreamTracker) unindex(t *trackedStream, listed keys.Target, number int64) {
	name := t.indexKey(listed)
	if s.segments[name] == (segmentRef{t.name, number}) {
		delete(s.segments, name)
	}
}

// forget gives up all places of a stream.
func (s *StreamTracker) unindexAll(t *trackedStream) {
	for n, l := range t.segments {
		s.unindex(t, l.Target, n)
	}
	for _, p := range t.unnumbered {
		s.unindex(t, p.Target, unnumbered)
	}
}

// Paths returns the playlists that are known.
func (s *StreamTracker) Paths() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.streams.Keys()
}
