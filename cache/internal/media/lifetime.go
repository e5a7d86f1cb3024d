package media

import (
	"time"

	"weir/cache/internal/rules"
)

// Lifetimes of media responses. They apply if the origin gives none (for live playlists, see RFC 8216bis, appendix
// B.1), or one that cannot be intended (see livePlaylistVerdict).
const (
	MinLiveTTL            = 250 * time.Millisecond // MinLiveTTL and MaxLiveTTL bound the lifetime of a live playlist
	MaxLiveTTL            = 3 * time.Second
	minMPDTTL             = 500 * time.Millisecond
	defaultMPDTTL         = time.Second // for an MPD without minimumUpdatePeriod
	multivariantTTL       = 10 * time.Second
	multivariantSWR       = 30 * time.Second
	vodManifestTTL        = time.Hour // less for a playlist that was live before
	liveSegmentTTL        = time.Minute
	unlistedTTL           = time.Hour // for media that no playlist lists and that has no caching headers
	vodSegmentTTL         = 24 * time.Hour
	forever               = 10 * 365 * 24 * time.Hour
	defaultTargetDuration = 6 * time.Second // the most common value, for playlists that have none
	liveErrorTTL          = time.Second
	vodErrorTTL           = 5 * time.Second
	earlyReloadTTL        = 250 * time.Millisecond // for the 400 to a blocking reload too far ahead of the stream
)

// AdjustVerdict applies the media rules to an RFC 9111 verdict. m is the parsed playlist, or nil if the response is not
// a playlist with status 200. blocked is true for a blocking reload whose response contains what it waited for. For a
// segment, live says whether its stream is live, and target is the stream's target duration, or 0 if unknown.
//
// A response that is unstorable for any reason but a missing lifetime, such as no-store or private, stays unstorable.
func AdjustVerdict(
	c FileClass, m *PlaylistSummary, status int, v rules.Cacheability, blocked, live bool, target time.Duration,
) rules.Cacheability {
	if m != nil {
		c = m.Class
	}
	switch {
	case c == Other:
		return v
	case c == EncryptionKey:
		return keyVerdict(v)
	case !v.Store && v.Why != rules.LacksLifetime:
		return v
	case status >= 400:
		return errorVerdict(c, status, v, blocked, live, target)
	case status != 200 && status != 206:
		return v
	case c == Segment:
		return segmentVerdict(v, live, target)
	case m == nil: // named like a playlist, but not parsable as one
		return v
	case c == LivePlaylist && blocked && m.Blocks:
		return blockingReloadVerdict(m, v)
	case c == LivePlaylist:
		return livePlaylistVerdict(m, v)
	case c == LiveMPD:
		return liveMPDVerdict(m, v)
	case c == Multivariant:
		return withStaleDefaults(withDefaultTTL(v, multivariantTTL), multivariantSWR, 24*time.Hour)
	}
	return withStaleDefaults(withDefaultTTL(v, vodManifestTTL), -1, 24*time.Hour)
}

// keyVerdict makes encryption keys and DRM licenses uncacheable unless the origin marks them public.
func keyVerdict(v rules.Cacheability) rules.Cacheability {
	if v.Store && !v.Shared {
		v.Store, v.Why = false, rules.KeyOrLicence
	}
	return v
}

// livePlaylistVerdict caches a non-blocking reload of a live playlist for half a target duration, limited to between
// 250 ms and 3 s, which is the most latency that it adds.
//
// It overrides no-cache, max-age=0 and must-revalidate. Origins such as gohlslib and MediaMTX set those on every live
// playlist, and honoring them would cost one origin request per viewer. A shorter nonzero lifetime is honored, as are
// no-store and private.
func livePlaylistVerdict(m *PlaylistSummary, v rules.Cacheability) rules.Cacheability {
	target := m.Duration()
	v = withForcedTTL(v, min(max(target/2, MinLiveTTL), MaxLiveTTL))
	return withStaleDefaults(v, target, 3*target)
}

// blockingReloadVerdict caches the response to a blocking reload for six target durations. Its URL names a fixed
// position in the stream, so it does not change, and it is never worth serving stale.
func blockingReloadVerdict(m *PlaylistSummary, v rules.Cacheability) rules.Cacheability {
	v = withForcedTTL(v, 6*m.Duration())
	v.SWR, v.SIE = 0, 0
	return v
}

// liveMPDVerdict caches a dynamic MPD for half its update period or segment duration. Like livePlaylistVerdict, it
// overrides no-cache.
func liveMPDVerdict(m *PlaylistSummary, v rules.Cacheability) rules.Cacheability {
	period := m.Update
	if m.Target > 0 {
		period = min(period, m.Target)
	}
	ttl := max(period/2, minMPDTTL)
	if m.Update <= 0 {
		ttl = defaultMPDTTL
	}
	v = withForcedTTL(v, ttl)
	return withStaleDefaults(v, -1, 3*max(m.Update, m.Target, defaultMPDTTL))
}

// segmentVerdict gives media a default lifetime if the origin gave none, and allows serving it stale on errors. A
// segment that a playlist lists is treated as immutable. An unlisted file (target 0) is not, because it may be
// replaced.
func segmentVerdict(v rules.Cacheability, live bool, target time.Duration) rules.Cacheability {
	ttl := vodSegmentTTL
	switch {
	case live:
		ttl = max(6*target, liveSegmentTTL)
	case target == 0 && v.Fresh > 0: // heuristic lifetime from Last-Modified
		ttl = max(v.Fresh, liveSegmentTTL)
	case target == 0:
		ttl = unlistedTTL
	}
	v = withDefaultTTL(v, ttl)
	v.Immutable = v.Immutable || target > 0 && !v.NoCache
	return withStaleDefaults(v, -1, forever)
}

// errorVerdict caches error responses briefly even without caching headers, because thousands of players may request a
// segment just before it exists. A cached error is dropped as soon as a playlist lists the segment (see
// playlistChange.Listed).
func errorVerdict(
	c FileClass, status int, v rules.Cacheability, blocked, live bool, target time.Duration,
) rules.Cacheability {
	blocked = blocked && c == LivePlaylist
	ttl := liveErrorTTL
	switch {
	case blocked && status == 400:
		ttl = earlyReloadTTL
	case blocked && status >= 500: // the next blocking reload may succeed
		v.Store, v.Why = false, rules.BlockedError
		return v
	case status != 404 && status != 410 && status < 500:
		return v
	case c == VODPlaylist, c == StaticMPD, c == Segment && !live && target > 0:
		ttl = vodErrorTTL
	case c == Segment && live && target > 0:
		ttl = min(liveErrorTTL, target/4)
	}
	v.Store, v.Why = true, rules.NoObstacle
	if v.Explicit {
		ttl = min(ttl, v.Fresh)
	}
	v.Fresh, v.SWR, v.SIE, v.Immutable = ttl, 0, 0, false
	return v
}

// withDefaultTTL makes v storable, and sets its lifetime unless the origin gave one.
func withDefaultTTL(v rules.Cacheability, ttl time.Duration) rules.Cacheability {
	v.Store, v.Why = true, rules.NoObstacle
	if !v.Explicit && !v.NoCache {
		v.Fresh = ttl
	}
	return v
}

// withForcedTTL makes v storable for ttl, even if the origin sent no-cache, must-revalidate or max-age=0. If the origin
// set a shorter lifetime above zero, that one is kept.
func withForcedTTL(v rules.Cacheability, ttl time.Duration) rules.Cacheability {
	v.Store, v.Why, v.NoCache, v.Must = true, rules.NoObstacle, false, false
	if v.Explicit && v.Fresh > 0 {
		ttl = min(ttl, v.Fresh)
	}
	v.Fresh = ttl
	return v
}

// withStaleDefaults returns v with swr as its stale-while-revalidate period and sie as its stale-if-error period. It
// keeps a period that the origin set, and changes nothing if the origin requires revalidation. Pass -1 to leave a
// period unset.
func withStaleDefaults(v rules.Cacheability, swr, sie time.Duration) rules.Cacheability {
	if v.Must || v.NoCache {
		return v
	}
	if v.SWR < 0 {
		v.SWR = swr
	}
	if v.SIE < 0 {
		v.SIE = sie
	}
	return v
}
