package media

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/cache/keys"
)

// Streams remembers the playlists in use: which segments belong to which, how
// far each has come, and when it last moved. Its methods may be called by any
// goroutine. It is bounded in number and bytes: the playlist that was heard of
// longest ago goes.
//
// A playlist is known by its name, see keys.Key.Stream: different queries and hosts name
// different streams. Its segments are known by their host and path alone: their
// queries may be tokens, which change from viewer to viewer.
type StreamTracker struct {
	mu       sync.Mutex
	streams  *simplelru.LRU[string, *trackedStream]
	limit    int64                 // bytes, about
	weight   int64                 // of all that are known
	segments map[string]segmentRef // by bare name, of the segments and pieces of all that are known
}

// A place is where a segment stands.
type segmentRef struct {
	playlist string
	number   int64 // unnumbered for parts and init segments
}

const unnumbered = math.MinInt64

// A change is what a new version of a playlist means for what is stored.
type playlistChange struct {
	Listed    []keys.Target // URIs that were not in it before: what was said of them (404) is no longer so
	Next      []keys.Target // what is worth fetching ahead, newest last; none if nobody has asked lately
	Restarted bool          // the stream has begun anew: Stale is no longer what is there
	Stale     []keys.Target // the segments of before; without Restarted, those whose names are used again. A folder is all that is in it
}

// NewStreams returns a table of at most max playlists, and about limit bytes.
func NewStreamTracker(max int, limit int64) *StreamTracker {
	s := &StreamTracker{limit: limit, segments: map[string]segmentRef{}}
	known, err := simplelru.NewLRU(max, func(_ string, t *trackedStream) {
		s.unindexAll(t)
		s.weight -= t.weight
	})
	if err != nil {
		panic("BUG: a table of streams needs room for one")
	}
	s.streams = known
	return s
}

// Saw tells of a playlist that the origin has just sent, by its name. m may be nil.
func (s *StreamTracker) Update(name string, m *Playlist, now time.Time) playlistChange {
	if m == nil {
		return playlistChange{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.evict()
	t, ok := s.streams.Get(name)
	if !ok || t.newest.hasSequenceNumbers() != m.hasSequenceNumbers() {
		return s.track(name, m, ok && t.wasLive, now)
	}
	t.fetched, t.wasLive = now, t.wasLive || m.Live()
	switch t.compare(m, now) {
	case lateVersion:
		return playlistChange{}
	case restartedStream:
		return s.restart(t, m, now)
	}
	c := playlistChange{Stale: append(s.reusedURIs(t, m), t.rewrittenURIs(m, now)...)}
	if t.isWatched(now) {
		c.Next = t.toPrefetch(m)
	}
	if t.isAdvancedBy(m) {
		t.advanced = now
	}
	var names []keys.Target
	c.Listed, names = s.setNewest(t, m, now)
	if m.First <= t.lastBeforeRestart {
		c.Stale = append(c.Stale, names...)
	}
	return c
}

// begin is Saw for a playlist that is not known, or was of another kind; lived says that it was a live
// one then.
func (s *StreamTracker) track(name string, m *Playlist, wasLive bool, now time.Time) (c playlistChange) {
	s.streams.Remove(name)
	t := newStream(name, now)
	t.wasLive = wasLive || m.Live()
	s.streams.Add(name, t)
	c.Listed, _ = s.setNewest(t, m, now)
	if m.Turn != "" { // there is one that was written again, and may be stored from before
		c.Stale = m.Inits
	}
	return c
}

// shed forgets playlists until the rest is within the limit.
func (s *StreamTracker) evict() {
	for s.weight > s.limit {
		s.streams.RemoveOldest()
	}
}

// restart forgets what was known of a stream: all of it is stale, and so are all
// names of the new one, which the old one may have used before anybody
// remembers. While the numbers are those of the old one, that is true of each new name.
func (s *StreamTracker) restart(t *trackedStream, m *Playlist, now time.Time) playlistChange {
	c := playlistChange{Restarted: true, Stale: t.uris()}
	s.unindexAll(t)
	fresh := newStream(t.name, now)
	fresh.weight = t.weight
	fresh.requested, fresh.lastBeforeRestart, fresh.epochs, fresh.restarts = t.requested, max(t.newest.Last, t.lastBeforeRestart), t.epochs, t.restarts
	*t = *fresh
	c.Listed, _ = s.setNewest(t, m, now)
	c.Stale = append(c.Stale, c.Listed...)
	slices.SortFunc(c.Stale, func(a, b keys.Target) int { return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Query, b.Query)) })
	c.Stale = slices.Compact(c.Stale)
	return c
}

// Asked tells that a viewer has asked for a playlist or one of its segments.
func (s *StreamTracker) Touch(name string, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, number := s.find(name)
	if t == nil {
		return
	}
	s.streams.Get(t.name) // keeps it
	t.requested = now
	if number != unnumbered && t.newest.Class == VODPlaylist {
		t.recent[t.recentPos%len(t.recent)] = number + 1 // 0 is none
		t.recentPos++
	}
}

// Of returns the newest version of the playlist that lists a segment, part or
// init segment of a name, or that a name itself is; nil if there is none.
func (s *StreamTracker) Lookup(name string) *Playlist {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, _ := s.find(name)
	if t == nil {
		return nil
	}
	return t.newest
}

// After returns the segments, n at most, behind one that has just been asked for: of a live
// playlist those that it lists already, of a stored one if the one before was asked for not
// long ago, since somebody plays it then.
func (s *StreamTracker) NextSegments(name string, n int) []keys.Target {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, number := s.find(name)
	if t == nil || number == unnumbered || !t.newest.Live() && !(t.newest.Class == VODPlaylist && t.wasRequested(number-1)) {
		return nil
	}
	var next []keys.Target
	for i := max(number+1, t.newest.First); i <= min(number+int64(n), t.newest.Last); i++ {
		if to := t.newest.Segments[i-t.newest.First]; to.Path != "" && t.indexKey(to) != TrimQuery(name) {
			next = append(next, to)
		}
	}
	return next
}

// Lived reports whether a playlist was a live one at some time.
func (s *StreamTracker) WasLive(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, ok := s.streams.Peek(name)
	return ok && t.wasLive
}

// Frozen reports whether a live playlist has not moved for three target
// durations, although it was asked for: the origin has sent the same again, and
// that not so long ago that nobody knows any more.
func (s *StreamTracker) IsFrozen(name string, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, _ := s.find(name)
	if t == nil || !t.newest.Live() {
		return false
	}
	long := 3 * t.newest.Duration()
	return t.fetched.Sub(t.advanced) > long && now.Sub(t.fetched) <= long
}
