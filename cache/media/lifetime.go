package media

import (
	"time"

	"weir/cache/rules"
)

// The lifetimes of media, where the origin says nothing (RFC 8216bis, B.1, for
// live playlists) and where its word cannot be meant (see livePlaylistVerdict).
const (
	MinLiveTTL            = 250 * time.Millisecond // of a live playlist
	MaxLiveTTL            = 3 * time.Second
	minMPDTTL             = 500 * time.Millisecond
	defaultMPDTTL         = time.Second // without minimumUpdatePeriod
	multivariantTTL       = 10 * time.Second
	multivariantSWR       = 30 * time.Second
	vodManifestTTL        = time.Hour // of playlists and MPDs of what does not change any more; less if it was live (Cache.ruled)
	liveSegmentTTL        = time.Minute
	unlistedTTL           = time.Hour // of media that no playlist lists, and of which the origin says nothing at all
	vodSegmentTTL         = 24 * time.Hour
	forever               = 10 * 365 * 24 * time.Hour
	defaultTargetDuration = 6 * time.Second // where a playlist has none: what most use
	liveErrorTTL          = time.Second
	vodErrorTTL           = 5 * time.Second
	earlyReloadTTL        = 250 * time.Millisecond // a blocking request too far ahead of the stream
)

// Verdict changes what RFC 9111 says by the rules for media. m is nil for
// what is no playlist, or for what is none of status 200; blocked says that the
// request was a blocking one and that the answer has what it waited for; live
// that a segment is of a live stream, whose target duration is target (0: not known).
//
// What the origin forbids (no-store, private, and whatever else makes an answer
// not storable but the want of a lifetime) stays forbidden.
func AdjustVerdict(c Class, m *Playlist, status int, v rules.Verdict, blocked, live bool, target time.Duration) rules.Verdict {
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
	case m == nil: // called a playlist, but is none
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

// secretVerdict keeps keys and licences out of the store, unless the origin
// says explicitly that they are for everybody.
func keyVerdict(v rules.Verdict) rules.Verdict {
	if v.Store && !v.Shared {
		v.Store, v.Why = false, rules.KeyOrLicence
	}
	return v
}

// livePlaylistVerdict is for a live playlist that was asked for plainly: half a
// target duration. It wins over no-cache, max-age=0 and must-revalidate, which
// origins put on every live playlist (gohlslib, and MediaMTX with it) because they do
// not know of caches that can read them: heeded, each viewer would cost a request.
// A shorter lifetime that is not 0 is meant and stays. The stream is late by
// half a target duration at most, and by 250 ms to 3 s; no-store and private never come here.
func livePlaylistVerdict(m *Playlist, v rules.Verdict) rules.Verdict {
	target := m.Duration()
	v = withForcedTTL(v, min(max(target/2, MinLiveTTL), MaxLiveTTL))
	return withStaleDefaults(v, target, 3*target)
}

// blockedVerdict is for the answer to a blocking request, which names what it
// wants by number: it does not change any more. It is for those who ask at the
// same time; later nobody wants it, so it is never served stale.
func blockingReloadVerdict(m *Playlist, v rules.Verdict) rules.Verdict {
	v = withForcedTTL(v, 6*m.Duration())
	v.SWR, v.SIE = 0, 0
	return v
}

// liveMPDVerdict is livePlaylistVerdict for an MPD of type dynamic.
func liveMPDVerdict(m *Playlist, v rules.Verdict) rules.Verdict {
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

// segmentVerdict is for media: what the origin says, and else as long as it can be
// of use. What a playlist lists does not change under its name: while it is fresh
// nobody needs to ask, and old media is better than none. What none lists
// (target 0) may be a file that somebody replaces.
func segmentVerdict(v rules.Verdict, live bool, target time.Duration) rules.Verdict {
	ttl := vodSegmentTTL
	switch {
	case live:
		ttl = max(6*target, liveSegmentTTL)
	case target == 0 && v.Fresh > 0: // by its age
		ttl = max(v.Fresh, liveSegmentTTL)
	case target == 0:
		ttl = unlistedTTL
	}
	v = withDefaultTTL(v, ttl)
	v.Immutable = v.Immutable || target > 0 && !v.NoCache
	return withStaleDefaults(v, -1, forever)
}

// negativeVerdict is for errors. They are stored although nobody said so: a
// thousand players ask for a segment that is not there yet. It is safe because it
// is short, and shorter when the playlist lists it (see change.Listed).
func errorVerdict(c Class, status int, v rules.Verdict, blocked, live bool, target time.Duration) rules.Verdict {
	blocked = blocked && c == LivePlaylist
	ttl := liveErrorTTL
	switch {
	case blocked && status == 400:
		ttl = earlyReloadTTL
	case blocked && status >= 500: // the wait that failed; the next may not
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

// unsaid gives a lifetime to what the origin gave none.
func withDefaultTTL(v rules.Verdict, ttl time.Duration) rules.Verdict {
	v.Store, v.Why = true, rules.NoObstacle
	if !v.Explicit && !v.NoCache {
		v.Fresh = ttl
	}
	return v
}

// overruled gives a lifetime which the origin can only make shorter, not zero.
func withForcedTTL(v rules.Verdict, ttl time.Duration) rules.Verdict {
	v.Store, v.Why, v.NoCache, v.Must = true, rules.NoObstacle, false, false
	if v.Explicit && v.Fresh > 0 {
		ttl = min(ttl, v.Fresh)
	}
	v.Fresh = ttl
	return v
}

// lenient allows stale use where the origin has neither said how nor forbidden
// it. A duration of -1 changes nothing.
func withStaleDefaults(v rules.Verdict, swr, sie time.Duration) rules.Verdict {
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
