package media

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/cache/keys"
	"weir/proxy/traffic/manifest"
)

// A StreamTracker tracks the playlists in use: their segments, their position, and when they last advanced. It is
// bounded in count and bytes, and evicts the least recently used playlist. It is safe for concurrent use.
//
// Playlists are identified by keys.Key.Stream, so different hosts and queries are different streams. Segments are
// identified by host and path only, because their queries may be per-viewer tokens.
type StreamTracker struct {
	mu       sync.Mutex
	streams  simplelru.LRUCache[string, *trackedStream]
	limit    int64                      // estimated bytes
	weight   int64                      // sum over all streams
	segments map[string]segmentPosition // by name without query
}

// A segmentPosition locates a segment in a tracked playlist.
type segmentPosition struct {
	playlist string
	number   int64 // media sequence number; unnumbered for partial and init segments
}

const unnumbered = math.MinInt64

// A playlistChange says how a new version of a playlist affects the cache.
type playlistChange struct {
	Listed    []keys.RequestTarget // newly listed URIs, whose cached errors are obsolete
	Next      []keys.RequestTarget // URIs to prefetch, newest last; empty if the stream has no recent viewers
	Restarted bool                 // the stream has restarted
	Reuses    bool                 // it has begun to reuse the names of segments, as after a move to another origin
	Stale     []keys.RequestTarget // URIs or directories whose content a restart or name reuse may have changed
	Suspect   []keys.RequestTarget // URIs that a restart may have changed while the playlist was not fetched
	Ranges    rangesByFile         // newly listed byte ranges
}

// NewStreamTracker returns a tracker for at most max playlists and about limit bytes.
func NewStreamTracker(max int, limit int64) *StreamTracker {
	s := &StreamTracker{limit: limit, segments: map[string]segmentPosition{}}
	known, err := simplelru.NewLRU(max, func(_ string, t *trackedStream) {
		s.unindexAll(t)
		s.weight -= t.weight
	})
	if err != nil {
		panic("BUG: the stream tracker needs a positive size")
	}
	s.streams = known
	return s
}

// Update records a playlist that was just fetched from the origin, and returns its effects on the cache. m may be nil.
func (s *StreamTracker) Update(name string, m *PlaylistSummary, now time.Time) playlistChange {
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
	mayHaveRestarted := t.mayHaveRestarted(m, now)
	t.fetched, t.wasLive = now, t.wasLive || m.Class.IsLive()
	switch t.compare(m, now) {
	case lateVersion:
		return playlistChange{}
	case restartedStream:
		return s.restart(t, m, now)
	}
	if m.Turn != "" && m.Turn != t.discontinuity {
		t.isReusing = false
	}
	reused := s.reusedURIs(t, m)
	c := playlistChange{Stale: append(reused, t.rewrittenURIs(m, now)...), Reuses: reused != nil && !t.isReusing}
	if m.Live() && !t.newest.Live() { // a new broadcast can look like the one that has ended
		c.Stale = append(c.Stale, t.uris()...)
	}
	if mayHaveRestarted {
		c.Suspect = m.Segments
	}
	if t.isWatched(now) {
		c.Next = t.toPrefetch(m)
	}
	if t.isAdvancedBy(m) {
		t.advanced, t.isReusing = now, reused != nil
	}
	added, rewritten := m.ranges.since(t.newest.ranges)
	if m.Class != t.newest.Class { // the files have stopped growing, or grow again
		added = m.ranges
	}
	c.Ranges, c.Stale = added, append(c.Stale, rewritten...)
	var names []keys.RequestTarget
	c.Listed, names = s.setNewest(t, m, now)
	if m.First <= t.lastBeforeRestart {
		c.Stale = append(c.Stale, names...)
	}
	return c
}

// track starts tracking a playlist that is new or has changed its kind. wasLive is true if it was live before.
func (s *StreamTracker) track(name string, m *PlaylistSummary, wasLive bool, now time.Time) (c playlistChange) {
	s.streams.Remove(name)
	t := newStream(name, now)
	t.wasLive = wasLive || m.Class.IsLive()
	isReencoded := s.isReencoded(t, m)
	s.streams.Add(name, t)
	c.Listed, _ = s.setNewest(t, m, now)
	c.Ranges = m.ranges
	if m.Turn != "" { // after a discontinuity, a cached init segment may be outdated
		c.Stale = m.Inits
	}
	if isReencoded {
		c.Stale = c.Listed
	}
	return c
}

// evict drops the least recently used playlists until the tracker is within its byte limit.
func (s *StreamTracker) evict() {
	for s.weight > s.limit {
		s.streams.RemoveOldest()
	}
}

// restart resets the state of a stream whose encoder has restarted. It reports all URIs of the old and the new playlist
// as stale, because the old stream may have used the new names before tracking began. Later segments are stale too,
// until their sequence numbers exceed those of the old stream.
func (s *StreamTracker) restart(t *trackedStream, m *PlaylistSummary, now time.Time) playlistChange {
	c := playlistChange{Restarted: true, Stale: slices.AppendSeq(t.uris(), maps.Keys(m.ranges)), Ranges: m.ranges}
	s.unindexAll(t)
	fresh := newStream(t.name, now)
	fresh.weight = t.weight
	fresh.requested, fresh.lastBeforeRestart, fresh.epochs, fresh.restarts = t.requested,
		max(t.newest.Last, t.lastBeforeRestart), t.epochs, t.restarts
	*t = *fresh
	c.Listed, _ = s.setNewest(t, m, now)
	c.Stale = append(c.Stale, c.Listed...)
	slices.SortFunc(c.Stale, func(a, b keys.RequestTarget) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Query, b.Query))
	})
	c.Stale = slices.Compact(c.Stale)
	return c
}

// Touch records a viewer's request for a playlist or one of its segments.
func (s *StreamTracker) Touch(name string, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, number := s.find(name)
	if t == nil {
		return
	}
	s.streams.Get(t.name) // mark as recently used
	t.requested = now
	if number != unnumbered && t.newest.Class == VODPlaylist {
		t.recent[t.recentPos%len(t.recent)] = number + 1 // 0 means unused
		t.recentPos++
	}
}

// Lookup returns the newest version of the playlist that has the given name, or that lists a segment, part or init
// segment of that name. It returns nil if there is none.
func (s *StreamTracker) Lookup(name string) *PlaylistSummary {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, _ := s.find(name)
	if t == nil {
		return nil
	}
	return t.newest
}

// Has reports whether a playlist with exactly the given name is tracked.
func (s *StreamTracker) Has(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.streams.Contains(name)
}

// NextSegments returns up to n listed segments that follow the named one. For a VOD playlist it returns them only if
// the preceding segment was requested recently, which indicates playback rather than a seek.
func (s *StreamTracker) NextSegments(name string, n int) []keys.RequestTarget {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, number := s.find(name)
	if t == nil || number == unnumbered ||
		!t.newest.Live() && !(t.newest.Class == VODPlaylist && t.wasRequested(number-1)) {
		return nil
	}
	var next []keys.RequestTarget
	for i := max(number+1, t.newest.First); i <= min(number+int64(n), t.newest.Last); i++ {
		if to := t.newest.Segments[i-t.newest.First]; to.Path != "" && t.indexKey(to) != TrimQuery(name) {
			next = append(next, to)
		}
	}
	return next
}

// IsLate reports whether m is an older version of a live playlist or MPD than one that has been seen, and not the sign
// of a restart.
func (s *StreamTracker) IsLate(name string, m *PlaylistSummary, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, ok := s.streams.Peek(name)
	if !ok || !m.Live() || !t.newest.Live() {
		return ok && t.isLateMPD(m, now)
	}
	known, isSameMedia := t.overlap(m)
	return isSameMedia && !m.contradicts(t.newest) && t.lags(m, known, now)
}

// WasLive reports whether any tracked version of the playlist was live.
func (s *StreamTracker) WasLive(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, ok := s.streams.Peek(name)
	return ok && t.wasLive
}

// IsFrozen reports whether a live playlist or MPD had stalled when it was last fetched. One that has not been fetched
// recently does not count as frozen.
func (s *StreamTracker) IsFrozen(name string, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, _ := s.find(name)
	if t == nil {
		return false
	}
	g, ok := t.progress()
	return ok && g.HasStalled(t.fetched) && now.Sub(t.fetched) <= manifest.StallTime(g.Target)
}
