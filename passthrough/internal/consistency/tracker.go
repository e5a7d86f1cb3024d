// Package consistency hides from players that the origins of an HLS or DASH stream differ. It keeps a client and its
// sessions at one origin, keeps a live manifest from moving backward, and detects a stream that has stalled or arrives
// slower than real time. It knows origins only by name, and sends no requests.
package consistency

import (
	"hash/maphash"
	"io"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"weir/proxy/format/playlist"
	"weir/proxy/policy/renumber"
	"weir/proxy/traffic/manifest"
)

// maxStreamEntries limits the tables of a Tracker that have an entry for each manifest. Keys are hashes, so an entry
// takes about 300 bytes for any URL.
const maxStreamEntries = 4096

// Config configures a Tracker.
type Config struct {
	ByHost bool // the Host header reaches the origins, and so is part of a playlist's identity
	// IsClustered is set if other edges may number the playlists of a stream.
	IsClustered bool
	// IsDown reports whether an origin counts as dead. HasEncoders reports whether any origin is an RTMP server, so that
	// streams may move.
	IsDown      func(origin string) bool
	HasEncoders func() bool
	// HomeOf returns the origin at which a StreamKey of a path is while all are healthy.
	HomeOf func(path, key string) string

	Streams *manifest.Index
	Metrics prometheus.Registerer
	Log     *zap.Logger
}

// A Tracker holds the state of HTTP streams: manifest positions and the origins of clients. All of its
// tables are bounded LRU caches. It is safe for concurrent use, and takes no other lock.
type Tracker struct {
	Now     func() time.Time // the clock, which tests replace
	Offsets *renumber.Table  // by Request.sharedID

	cfg  Config
	seed maphash.Seed

	Withheld, Regressed, Sought, Found atomic.Uint64 // counters; see their help texts in NewTracker

	warning rate.Sometimes // about a playlist that moved backward

	// serveMu makes Serve atomic, so that all responses agree on the numbers. It is taken before mu.
	serveMu sync.Mutex

	// mu serializes the changes of the tables below, which depend on their old values.
	mu            sync.Mutex
	viewings      simplelru.LRUCache[uint64, viewing]   // by client and manifest
	placements    simplelru.LRUCache[uint64, placement] // by Request.placeID
	lastPlaylists playlistCache
	heads         simplelru.LRUCache[uint64, head]    // by manifest and origin
	dates         simplelru.LRUCache[uint64, dating]  // by Request.sharedID and origin
	sessions      simplelru.LRUCache[uint64, session] // limited by maxSessions

	playlists simplelru.LRUCache[uint64, struct{}] // paths recognized as playlists by their content

	comparisons simplelru.LRUCache[uint64, comparison]  // by Request.comparisonID
	sightings   simplelru.LRUCache[uint64, sighting]    // by Request.sharedID
	mismatches  simplelru.LRUCache[[2]string, mismatch] // by the pair of origins
	clocks      simplelru.LRUCache[uint64, clock]       // by Request.clockID
	samples     simplelru.LRUCache[uint64, time.Time]   // the last of each rendition of those
}

// NewTracker returns an empty Tracker, and registers its metrics.
func NewTracker(cfg Config) *Tracker {
	m := &Tracker{Now: time.Now, cfg: cfg, seed: maphash.MakeSeed(), warning: rate.Sometimes{Interval: time.Minute}}
	m.Offsets = renumber.NewTable()
	counter := func(n *atomic.Uint64, name, help string) {
		opts := prometheus.CounterOpts{Name: "weir_passthrough_" + name + "_total", Help: help}
		cfg.Metrics.MustRegister(prometheus.NewCounterFunc(opts, func() float64 { return float64(n.Load()) }))
	}
	counter(&m.Withheld, "playlists_withheld", "Stale live playlists that were replaced with a newer one.")
	counter(&m.Regressed, "playlists_back", "Stale live playlists that were served because no origin had a newer one.")
	counter(&m.Sought, "missing_sought", "Missing playlists and segments that were retried on another origin.")
	counter(&m.Found, "missing_found", "Missing playlists and segments that a retry found.")
	// fails only if the size is not positive
	m.viewings, _ = lru.New[uint64, viewing](maxPlacements)
	m.placements, _ = lru.New[uint64, placement](maxPlacements)
	m.lastPlaylists = newPlaylistCache()
	m.heads, _ = lru.New[uint64, head](maxStreamEntries)
	m.dates, _ = lru.New[uint64, dating](maxStreamEntries)
	m.sessions, _ = lru.New[uint64, session](maxSessions)
	m.playlists, _ = lru.New[uint64, struct{}](maxStreamEntries)
	m.comparisons, _ = lru.New[uint64, comparison](maxStreamEntries)
	m.sightings, _ = lru.New[uint64, sighting](maxStreamEntries)
	m.mismatches, _ = lru.New[[2]string, mismatch](maxMismatches)
	m.clocks, _ = lru.New[uint64, clock](maxStreamEntries)
	m.samples, _ = lru.New[uint64, time.Time](maxStreamEntries)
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
	client            netip.Addr
	of                uint64 // the ID of another key, which this one narrows
}

// id hashes a key for use in the tables. The seed is random, so clients cannot construct collisions.
func (t *Tracker) id(n resourceKey) uint64 { return maphash.Comparable(t.seed, n) }

// StreamKey returns the sticky-routing key for path p. Origins segment live streams independently, so a viewer that
// alternated between them would see EXT-X-MEDIA-SEQUENCE move backward. Manifests and their files use the key
// of their unit, and progressive streams use their path. Other files have no key and are balanced by load.
//
// Playlists with unusual names are recognized by their content; see IsManifest.
//
// Numbered files are assumed to be segments, so a directory of numbered VOD files sticks to one origin, up to that
// origin's load bound.
func (t *Tracker) StreamKey(p string) string {
	switch k, f := playlist.Of(p), t.cfg.Streams.Lookup(p); {
	case f.Rendition != "":
		return streamOf(p, f).key
	case playlist.MayBeContinuous(p):
		return p
	case k.IsStreamResource(), k == playlist.Numbered, t.IsManifest(p):
		return streamOf(p, f).key
	}
	return ""
}

// IsManifest reports whether p is a playlist or an MPD, by its extension or by its content when it was last fetched.
func (t *Tracker) IsManifest(p string) bool {
	if k := playlist.Of(p); k.IsManifest() || !playlist.MayBeManifest(p) {
		return k.IsManifest()
	}
	_, ok := t.playlists.Get(t.id(resourceKey{path: p}))
	return ok
}

// Sniff arranges to inspect the first bytes of res if p might be a playlist without a playlist extension.
func (t *Tracker) Sniff(p string, res *http.Response) {
	if manifest.IsWhole(res) && manifest.IsPossible(p, res.Header) && !playlist.Of(p).IsManifest() {
		res.Body = &playlistSniffingBody{ReadCloser: res.Body, m: t, path: p}
	}
}

// A playlistSniffingBody is a response body that marks its path as a manifest if it starts like one.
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
		if kind, _ := manifest.Sniff(b[:n]); kind.IsManifest() {
			s.m.playlists.Add(s.m.id(resourceKey{path: s.path}), struct{}{})
		}
	}
	return n, err
}
