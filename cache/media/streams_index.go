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
func (t *stream) of(listed keys.Target) string { return t.host + keys.EscapePath(listed.Path) }

// find returns the stream that a name is that of, or of a segment of, and then
// its number.
func (s *StreamTracker) find(name string) (*stream, int64) {
	for _, p := range []string{name, TrimQuery(name)} {
		if t, ok := s.known.Peek(p); ok {
			return t, unnumbered
		}
	}
	p, ok := s.places[TrimQuery(name)]
	if !ok {
		return nil, 0
	}
	t, _ := s.known.Peek(p.playlist)
	return t, p.number
}

// take makes a version the newest of its stream. It returns the URIs that were
// not listed before, and those of them whose names were not either.
func (s *StreamTracker) take(t *stream, m *Playlist, now time.Time) (uris, names []keys.Target) {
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
		l, ok := t.numbers[n]
		if !ok {
			l.since = now
		}
		if to.Path != "" {
			note(l.Target, to)
			s.places[t.of(to)] = place{t.name, n}
			l.Target = to
		}
		t.numbers[n] = l
	}
	for _, to := range slices.Concat(m.Pieces, m.Variants) {
		note(t.pieces[to.Path].Target, to)
		t.pieces[to.Path] = mention{to, m.Last}
	}
	s.enter(t, m.Pieces) // a variant is a stream of its own
	t.newest = m
	t.remember(m)
	if len(m.Inits) > 0 { // a delta update may have none
		t.inits = m.Inits
	}
	s.prune(t)
	s.weigh(t)
	return uris, names
}

// weigh counts what a stream costs, about: tables grow by doubling, and names stand
// in them with their host, beside what the playlist itself holds.
func (s *StreamTracker) weigh(t *stream) {
	const each = 350
	m := t.newest
	weight := int64(1024 + len(t.name) + len(m.Turn) + len(t.turned))
	for _, list := range [][]keys.Target{m.Pieces, m.Variants, t.inits} { // these may repeat a URI
		for _, uri := range list {
			weight += int64(32 + len(uri.Path) + len(uri.Query))
		}
	}
	for _, l := range t.numbers {
		weight += each + int64(len(t.host)+2*len(l.Path)+len(l.Query))
	}
	for _, p := range t.pieces {
		weight += each + int64(len(t.host)+2*len(p.Path)+len(p.Query))
	}
	s.weight += weight - t.weight
	t.weight = weight
}

// enter gives places to what has no numbers, unless it has one with a number: a
// part may be a range of its segment.
func (s *StreamTracker) enter(t *stream, pieces []keys.Target) {
	for _, to := range pieces {
		name := t.of(to)
		if p, ok := s.places[name]; !ok || p.number == unnumbered {
			s.places[name] = place{t.name, unnumbered}
		}
	}
}

// prune drops what is long gone from a playlist: it is remembered for another two
// lengths of the playlist, because players are late and caches later.
func (s *StreamTracker) prune(t *stream) {
	t.widest = max(t.widest, len(t.newest.Segments), 8)
	if !t.newest.numbered() {
		return
	}
	oldest := t.newest.Last - 3*int64(t.widest)
	for n, l := range t.numbers {
		if n <= oldest || n > t.newest.Last {
			delete(t.numbers, n)
			s.leave(t, l.Target, n)
		}
	}
	for path, p := range t.pieces {
		if p.last <= oldest {
			delete(t.pieces, path)
			s.leave(t, p.Target, unnumbered)
		}
	}
}

// leave gives up a place, if it has not become that of another.
func (s *StreamTracker) leave(t *stream, listed keys.Target, number int64) {
	name := t.of(listed)
	if s.places[name] == (place{t.name, number}) {
		delete(s.places, name)
	}
}

// forget gives up all places of a stream.
func (s *StreamTracker) forget(t *stream) {
	for n, l := range t.numbers {
		s.leave(t, l.Target, n)
	}
	for _, p := range t.pieces {
		s.leave(t, p.Target, unnumbered)
	}
}

// Paths returns the playlists that are known.
func (s *StreamTracker) Paths() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known.Keys()
}
