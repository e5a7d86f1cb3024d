// Package consistency hides from players that the origins of an HLS stream lag behind each other. It keeps a live
// playlist from moving backward, detects one that has stalled, waits for a segment that is due, and keeps a session at
// the origin that has issued it. It knows origins only by name.
package consistency

import (
	"hash/maphash"
	"io"
	"net/http"
	"path"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"weir/proxy/playlist"
)

const (
	// maxStreamEntries limits each table of a Tracker. Keys are hashes, so an entry takes about 200 bytes
	// for any URL. After eviction, a playlist may move backward once.
	maxStreamEntries = 4096

	// minPlaylistTTL is the minimum time, counted from a live playlist's last new segment, during which an older
	// version of that playlist is not served. It allows for short encoder stalls.
	minPlaylistTTL = 6 * time.Second
	// searchCooldown is the delay before a failed search for a newer playlist is repeated.
	searchCooldown = time.Second
)

// playlistProgress is the furthest position of a live playlist that has been served. The zero value means that the
// playlist has not been seen.
type playlistProgress struct {
	playlistPosition
	target       time.Duration
	origin       string    // name of the origin that served it
	advanced     time.Time // when this position was first seen
	searchFailed time.Time // when a search last found no origin this far ahead
}

// isCurrent reports whether the stream is still at this position. After three target durations without progress, it
// may have ended or restarted.
func (p *playlistProgress) isCurrent(now time.Time) bool {
	return !p.advanced.IsZero() && now.Sub(p.advanced) <= max(3*p.target, minPlaylistTTL)
}

// supersedes reports whether got, a playlist of the named origin, is older than one that viewers may have seen.
// Another origin that is only lagging gets the time to catch up, which can be longer than the position is current.
func (p *playlistProgress) supersedes(got playlistInfo, origin string, now time.Time) bool {
	if !got.isBefore(p.playlistPosition) {
		return false
	}
	isLagging := origin != p.origin && !got.ended && got.canCatchUp(p.playlistPosition)
	return p.isCurrent(now) || isLagging && now.Sub(p.advanced) <= 2*got.maxLag()
}

// Config configures a Tracker.
type Config struct {
	ByHost  bool // the Host header reaches the origins, and so is part of a playlist's identity
	Metrics prometheus.Registerer
	Log     *zap.Logger
}

// A Tracker holds the state of HTTP streams: playlist positions and the origins of sessions. All of its
// tables are bounded LRU caches. It is safe for concurrent use, and takes no other lock.
type Tracker struct {
	Now func() time.Time // the clock, which tests replace

	cfg  Config
	seed maphash.Seed

	Withheld, Regressed, Sought, Found atomic.Uint64 // counters; see their help texts in NewTracker

	warning rate.Sometimes // about a playlist that moved backward

	mu            sync.Mutex // serializes the changes of the tables below, which depend on their old values
	progress      *lru.Cache[uint64, playlistProgress]
	lastPlaylists *lru.Cache[uint64, cachedPlaylist] // limited by maxCachedPlaylists
	heads         *lru.Cache[uint64, playlistHead]   // by playlist and origin
	sessions      *lru.Cache[uint64, session]        // limited by maxSessions

	playlists *lru.Cache[uint64, struct{}] // paths recognized as playlists by their content
}

// NewTracker returns an empty Tracker, and registers its metrics.
func NewTracker(cfg Config) *Tracker {
	m := &Tracker{Now: time.Now, cfg: cfg, seed: maphash.MakeSeed(), warning: rate.Sometimes{Interval: time.Minute}}
	counter := func(n *atomic.Uint64, name, help string) {
		opts := prometheus.CounterOpts{Name: "weir_passthrough_" + name + "_total", Help: help}
		cfg.Metrics.MustRegister(prometheus.NewCounterFunc(opts, func() float64 { return float64(n.Load()) }))
	}
	counter(&m.Withheld, "playlists_withheld", "Stale live playlists that were replaced with a newer one.")
	counter(&m.Regressed, "playlists_back", "Stale live playlists that were served because no origin had a newer one.")
	counter(&m.Sought, "missing_sought", "Missing playlists and segments that were retried on another origin.")
	counter(&m.Found, "missing_found", "Missing playlists and segments that a retry found.")
	// fails only if the size is not positive
	m.progress, _ = lru.New[uint64, playlistProgress](maxStreamEntries)
	m.lastPlaylists, _ = lru.New[uint64, cachedPlaylist](maxCachedPlaylists)
	m.heads, _ = lru.New[uint64, playlistHead](maxStreamEntries)
	m.sessions, _ = lru.New[uint64, session](maxSessions)
	m.playlists, _ = lru.New[uint64, struct{}](maxStreamEntries)
	return m
}

// Ping returns once the tracker's lock is free.
func (t *Tracker) Ping() {
	t.mu.Lock()
	defer t.mu.Unlock()
}

// CountSearch counts a request that its first origin lacked, and for which others were asked.
func (t *Tracker) CountSearch(isFound bool) {
	t.Sought.Add(1)
	if isFound {
		t.Found.Add(1)
	}
}

// A resourceKey identifies a resource within one pool.
type resourceKey struct {
	pool              string
	host, path, query string
	credentials       string // the Authorization and Cookie headers
}

// id hashes a key for use in the tables. The seed is random, so clients cannot construct collisions.
func (t *Tracker) id(n resourceKey) uint64 { return maphash.Comparable(t.seed, n) }

// progressOf returns the furthest served position of a playlist.
func (t *Tracker) progressOf(id uint64) playlistProgress {
	at, _ := t.progress.Get(id)
	return at
}

// recordPlaylist records the position of a served playlist. Responses may complete out of order, so an older position
// is ignored while the newer one is current.
func (t *Tracker) recordPlaylist(id uint64, s playlistInfo, origin string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old, _ := t.progress.Peek(id)
	switch {
	case s.ended:
		t.progress.Remove(id)
	case old.supersedes(s, origin, now):
	case old.playlistPosition == s.playlistPosition && !old.advanced.IsZero():
		old.origin = origin
		t.progress.Add(id, old)
	default:
		t.progress.Add(id, playlistProgress{
			playlistPosition: s.playlistPosition, target: s.target, origin: origin, advanced: now,
		})
	}
}

// recordFailedSearch records that every origin's playlist is older than the one already served.
func (t *Tracker) recordFailedSearch(id uint64, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old, ok := t.progress.Peek(id); ok {
		old.searchFailed = now
		t.progress.Add(id, old)
	}
}

// StreamKey returns the sticky-routing key for path p. Origins segment live streams independently, so a viewer that
// alternated between them would see EXT-X-MEDIA-SEQUENCE move backward. Playlists and segments use their directory as
// the key, and progressive streams use their path. Other files have no key and are balanced by load.
//
// Playlists with unusual names are recognized by their content; see isPlaylist.
//
// Numbered files are assumed to be segments, so a directory of numbered VOD files sticks to one origin, up to that
// origin's load bound.
func (t *Tracker) StreamKey(p string) string {
	switch k := playlist.Of(p); {
	case playlist.MayBeContinuous(p):
		return p
	case k.IsManifest(), k.IsStreamResource(), k == playlist.Numbered, t.isPlaylist(p):
		return path.Dir(p)
	}
	return ""
}

// IsManifest reports whether p is an HLS playlist or an MPD.
func (t *Tracker) IsManifest(p string) bool { return playlist.Of(p) == playlist.MPD || t.isPlaylist(p) }

// isPlaylist reports whether p is an HLS playlist, judging by its extension or by its content when it was last fetched.
func (t *Tracker) isPlaylist(p string) bool {
	if k := playlist.Of(p); k == playlist.Playlist || !playlist.MayBeManifest(p) {
		return k == playlist.Playlist
	}
	_, ok := t.playlists.Get(t.id(resourceKey{path: p}))
	return ok
}

// Sniff arranges to inspect the first bytes of res if p might be a playlist without a playlist extension.
func (t *Tracker) Sniff(p string, res *http.Response) {
	if IsWhole(res) && playlist.MayBeManifest(p) && !playlist.Of(p).IsManifest() {
		res.Body = &playlistSniffingBody{ReadCloser: res.Body, m: t, path: p}
	}
}

// A playlistSniffingBody is a response body that marks its path as a playlist if it starts with #EXTM3U.
type playlistSniffingBody struct {
	io.ReadCloser
	m    *Tracker
	path string
	seen bool
}

func (s *playlistSniffingBody) Read(b []byte) (int, error) {
	n, err := s.ReadCloser.Read(b)
	if !s.seen && n > 0 {
		s.seen = true
		if playlist.IsHLS(b[:n]) {
			s.m.playlists.Add(s.m.id(resourceKey{path: s.path}), struct{}{})
		}
	}
	return n, err
}
