package origin

import (
	"hash/maphash"
	"io"
	"net/http"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/playlist"
)

const (
	// maxMarks bounds each table of a streamMemory: about 200 bytes an entry,
	// whatever viewers ask for, since names are kept as hashes. One that is
	// forgotten is as never seen, and may go back once.
	maxStreamEntries = 4096

	// leastGrace is how long a playlist that stands still, or is not to be had,
	// counts at least: encoders hiccup.
	minPlaylistTTL = 6 * time.Second
	// holdFor is how long requests of a stream go to the origin that was ahead of
	// the others before they are tried again. Too little asks two origins all the
	// time, too much keeps streams together that load should spread.
	pinTTL = 30 * time.Second
	// folderAge is how long a folder is known to have had something in it.
	dirTTL = 10 * time.Minute
	// barrenFor is how long nobody looks again for a newer playlist that no
	// origin had.
	searchCooldown = time.Second
)

// A mark is how far a playlist had come when it was last passed on. The zero mark
// is that of a playlist never seen.
type playlistProgress struct {
	playlistPosition
	target       time.Duration
	origin       string    // the name of the one that gave it
	advanced     time.Time // when it was first seen this far
	searchFailed time.Time // when nobody had one as new
}

// holds reports whether a playlist must not be older: not if it has stood still
// for three of its target durations. The stream is over then, or has begun anew.
func (m *playlistProgress) isCurrent(now time.Time) bool {
	return !m.advanced.IsZero() && now.Sub(m.advanced) <= max(3*m.target, minPlaylistTTL)
}

// A streamMemory is what a Balancer remembers of the streams it passed on by
// HTTP: how far their playlists had come, which origin was ahead, which folders there are.
// Everything in it is bounded, and forgotten first what was used longest ago.
type streamTracker struct {
	seed maphash.Seed

	withheld, regressed, sought, found, hedged atomic.Uint64 // see newStreamMemory

	mu            sync.Mutex
	progress      *simplelru.LRU[uint64, playlistProgress]
	lastPlaylists *simplelru.LRU[uint64, cachedPlaylist] // fewer
	pins          *simplelru.LRU[uint64, originPin]
	dirs          *simplelru.LRU[uint64, time.Time] // when something in it was last had
	mirrors       *simplelru.LRU[uint64, string]    // whose version of a file is read
	playlists     *simplelru.LRU[uint64, struct{}]  // playlists whose names do not say so
	warned        time.Time                         // when the log was last told of a playlist that went back
}

// A holder is the name of the origin that a stream's requests go to for a while.
type originPin struct {
	origin string
	until  time.Time
}

func newStreamTracker(reg prometheus.Registerer) *streamTracker {
	m := &streamTracker{seed: maphash.MakeSeed()}
	counter := func(n *atomic.Uint64, name, help string) {
		reg.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "weir_passthrough_" + name + "_total", Help: help},
			func() float64 { return float64(n.Load()) }))
	}
	counter(&m.withheld, "playlists_withheld", "Live playlists that were not passed on because another origin had a newer one.")
	counter(&m.regressed, "playlists_back", "Live playlists passed on although viewers had seen a newer one: no origin had it.")
	counter(&m.sought, "missing_sought", "Files of streams that one origin did not have and another was asked for.")
	counter(&m.found, "missing_found", "Files of streams that one origin did not have and another had.")
	counter(&m.hedged, "hedged", "HTTP requests that one origin was late with and another has answered.")
	m.progress, _ = simplelru.NewLRU[uint64, playlistProgress](maxStreamEntries, nil) // fails only for a size of 0
	m.lastPlaylists, _ = simplelru.NewLRU[uint64, cachedPlaylist](maxCachedPlaylists, nil)
	m.pins, _ = simplelru.NewLRU[uint64, originPin](maxStreamEntries, nil)
	m.dirs, _ = simplelru.NewLRU[uint64, time.Time](maxStreamEntries, nil)
	m.mirrors, _ = simplelru.NewLRU[uint64, string](maxMirrors, nil)
	m.playlists, _ = simplelru.NewLRU[uint64, struct{}](maxStreamEntries, nil)
	return m
}

// A nameIn is a name that means something in one pool only.
type resourceKey struct {
	pool              *pool
	host, path, query string
}

// id is what tables know a name by. Viewers cannot make two names meet: they do
// not know the seed.
func (m *streamTracker) id(n resourceKey) uint64 { return maphash.Comparable(m.seed, n) }

// mark returns how far a playlist has come.
func (m *streamTracker) progressOf(id uint64) playlistProgress {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, _ := m.progress.Get(id)
	return at
}

// passed takes note of a playlist that is passed on. Answers may overtake each
// other, and one that went back does not count until the newer one does no more.
func (m *streamTracker) recordPlaylist(id uint64, s playlistInfo, origin string, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	old, _ := m.progress.Peek(id)
	switch {
	case s.ended:
		m.progress.Remove(id)
	case old.isCurrent(now) && s.isBefore(old.playlistPosition):
	case old.playlistPosition == s.playlistPosition && !old.advanced.IsZero():
		old.origin = origin
		m.progress.Add(id, old)
	default:
		m.progress.Add(id, playlistProgress{playlistPosition: s.playlistPosition, target: s.target, origin: origin, advanced: now})
	}
}

// barren takes note that no origin has a playlist as new as one before, and
// reports whether the log is to be told: once a minute for all.
func (m *streamTracker) recordFailedSearch(id uint64, now time.Time) (tell bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if old, ok := m.progress.Peek(id); ok {
		old.searchFailed = now
		m.progress.Add(id, old)
	}
	if tell = now.Sub(m.warned) >= time.Minute; tell {
		m.warned = now
	}
	return tell
}

// hold lets the requests of a stream go to one origin for a while.
func (m *streamTracker) pin(key uint64, origin string, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pins.Add(key, originPin{origin, now.Add(pinTTL)})
}

// holder returns the origin that the requests of a stream are to go to, or "".
func (m *streamTracker) pinnedOrigin(key uint64, now time.Time) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if h, ok := m.pins.Get(key); ok && now.Before(h.until) {
		return h.origin
	}
	return ""
}

// had takes note that there is something in the folder of p, and above it.
func (m *streamTracker) recordDir(in *pool, p string, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, folder := range dirsOf(p) {
		m.dirs.Add(m.id(resourceKey{pool: in, path: folder}), now)
	}
}

// knows reports whether there was something in the folder of p lately, or beside
// it: streams begin new folders every hour.
func (m *streamTracker) hasDir(in *pool, p string, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, folder := range dirsOf(p) {
		if at, ok := m.dirs.Get(m.id(resourceKey{pool: in, path: folder})); ok && now.Sub(at) < dirTTL {
			return true
		}
	}
	return false
}

// foldersOf are the folder of p and the one above; the root is above nothing.
func dirsOf(p string) []string {
	folder := path.Dir(p)
	if above := path.Dir(folder); above != "/" {
		return []string{folder, above}
	}
	return []string{folder}
}

// streamKey names what must come from one origin while it lives: origins cut
// live streams on their own, and a viewer who alternates between them sees
// MEDIA-SEQUENCE go back. Playlists and segments have the key of their folder,
// endless HTTP that of its path, all else none, so that load decides.
//
// A playlist by any other name is known by what was read of it (isPlaylist).
//
// Where numbered media is no segment, a folder of films has one origin, bounded by that
// origin's load.
func (m *streamTracker) streamKey(p string) string {
	switch k := playlist.Of(p); {
	case playlist.MayBeContinuous(p):
		return p
	case k.IsManifest(), k.IsStreamResource(), k == playlist.Numbered, m.isPlaylist(p):
		return path.Dir(p)
	}
	return ""
}

// isPlaylist reports whether a path is a playlist of HLS: by its name, or because it was one when
// it was last read.
func (m *streamTracker) isPlaylist(p string) bool {
	if k := playlist.Of(p); k == playlist.Playlist || !playlist.MayBeManifest(p) {
		return k == playlist.Playlist
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	_, ok := m.playlists.Get(m.id(resourceKey{path: p}))
	return ok
}

// sniff looks at the beginning of an answer that may be a playlist though its name does not say so.
func (m *streamTracker) sniff(p string, res *http.Response) {
	if res.StatusCode == http.StatusOK && playlist.MayBeManifest(p) && !playlist.Of(p).IsManifest() {
		res.Body = &sniffedBody{ReadCloser: res.Body, m: m, path: p}
	}
}

// A sniffedBody is a body whose first line may make its path a playlist.
type sniffedBody struct {
	io.ReadCloser
	m    *streamTracker
	path string
	seen bool
}

func (s *sniffedBody) Read(b []byte) (int, error) {
	n, err := s.ReadCloser.Read(b)
	if !s.seen && n > 0 {
		s.seen = true
		if playlist.IsHLS(b[:n]) {
			s.m.mu.Lock()
			s.m.playlists.Add(s.m.id(resourceKey{path: s.path}), struct{}{})
			s.m.mu.Unlock()
		}
	}
	return n, err
}
