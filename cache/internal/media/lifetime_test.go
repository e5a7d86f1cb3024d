package media

import (
	"net/http"
	"testing"
	"time"

	"weir/cache/internal/rules"
)

// explicitTTL returns the verdict for a response with an explicit lifetime.
func explicitTTL(fresh time.Duration) rules.Cacheability {
	return rules.Cacheability{Store: true, Fresh: fresh, Explicit: true, SWR: -1, SIE: -1}
}

var (
	noDirectives = rules.Cacheability{Store: true, SWR: -1, SIE: -1}
	noLifetime   = rules.Cacheability{Why: "no lifetime", SWR: -1, SIE: -1}
	noCache      = rules.Cacheability{Store: true, NoCache: true, SWR: -1, SIE: -1}
	noStore      = rules.Cacheability{Why: "no-store", SWR: -1, SIE: -1}
	mustAfter5s  = rules.Cacheability{Store: true, Fresh: 5 * time.Second, Explicit: true, Must: true, SWR: -1, SIE: -1}
)

func livePlaylistOf(target time.Duration) *PlaylistSummary {
	return &PlaylistSummary{Class: LivePlaylist, Target: target, Blocks: true}
}

func TestMediaVerdictFresh(t *testing.T) {
	f := func(c FileClass, m *PlaylistSummary, v rules.Cacheability, blocked, live bool, target, want time.Duration) {
		t.Helper()
		got := AdjustVerdict(c, m, http.StatusOK, v, blocked, live, target)
		if !got.Store || got.Why != "" {
			t.Errorf("class %d, %+v: not stored: %q", c, v, got.Why)
		}
		if got.Fresh != want {
			t.Errorf("class %d, %+v: fresh for %v, want %v", c, v, got.Fresh, want)
		}
	}
	s := time.Second
	playlist := func(m *PlaylistSummary, v rules.Cacheability, blocked bool, want time.Duration) {
		t.Helper()
		f(LivePlaylist, m, v, blocked, false, 0, want)
	}
	// plain reloads of a live playlist
	playlist(livePlaylistOf(4*s), noDirectives, false, 2*s)
	playlist(livePlaylistOf(10*s), noDirectives, false, 3*s)
	playlist(livePlaylistOf(s/4), noDirectives, false, s/4)
	playlist(livePlaylistOf(0), noDirectives, false, 3*s)
	playlist(livePlaylistOf(4*s), explicitTTL(s), false, s)
	playlist(livePlaylistOf(4*s), explicitTTL(60*s), false, 2*s)
	playlist(livePlaylistOf(4*s), explicitTTL(0), false, 2*s)
	playlist(livePlaylistOf(4*s), noCache, false, 2*s)
	playlist(livePlaylistOf(4*s), noLifetime, false, 2*s)

	// blocking reloads
	playlist(livePlaylistOf(4*s), noCache, true, 24*s)
	playlist(livePlaylistOf(4*s), noLifetime, true, 24*s)
	playlist(livePlaylistOf(4*s), explicitTTL(5*s), true, 5*s)
	playlist(&PlaylistSummary{Class: LivePlaylist, Target: 4 * s}, noCache, true, 2*s) // the origin does not support blocking

	// VOD and multivariant playlists
	ended, multivariant := &PlaylistSummary{Class: VODPlaylist, Target: 4 * s}, &PlaylistSummary{Class: Multivariant}
	playlist(ended, noDirectives, false, time.Hour)
	playlist(ended, explicitTTL(5*s), false, 5*s)
	playlist(ended, noCache, false, 0)
	playlist(multivariant, noDirectives, false, 10*s)
	playlist(multivariant, explicitTTL(30*s), false, 30*s)
	playlist(multivariant, noCache, false, 0)

	mpd := func(update, target time.Duration, v rules.Cacheability, want time.Duration) {
		t.Helper()
		f(LiveMPD, &PlaylistSummary{Class: LiveMPD, Update: update, Target: target}, v, false, false, 0, want)
	}
	mpd(4*s, 2*s, noDirectives, s)
	mpd(4*s, 0, noDirectives, 2*s)
	mpd(s/2, 2*s, noDirectives, s/2)
	mpd(0, 2*s, noDirectives, s)
	mpd(4*s, 4*s, explicitTTL(s), s)
	mpd(4*s, 4*s, noCache, 2*s)
	f(LiveMPD, &PlaylistSummary{Class: StaticMPD}, noDirectives, false, false, 0, time.Hour)

	f(Segment, nil, noDirectives, false, true, 20*s, 120*s)
	f(Segment, nil, noDirectives, false, true, 2*s, 60*s)
	f(Segment, nil, noDirectives, false, true, 0, 60*s)
	f(Segment, nil, noLifetime, false, false, 2*s, 24*time.Hour)
	f(Segment, nil, explicitTTL(9*s), false, true, 2*s, 9*s)
	f(Segment, nil, noCache, false, true, 2*s, 0)
	f(Other, nil, explicitTTL(9*s), false, false, 0, 9*s)
}

func TestMediaVerdictForbidden(t *testing.T) {
	f := func(c FileClass, m *PlaylistSummary, status int, v rules.Cacheability, blocked bool) {
		t.Helper()
		if got := AdjustVerdict(c, m, status, v, blocked, true, time.Second); got.Store {
			t.Errorf("class %d, status %d, %+v: stored", c, status, v)
		}
	}
	private := rules.Cacheability{Why: "private", SWR: -1, SIE: -1}
	f(LivePlaylist, livePlaylistOf(time.Second), 200, noStore, false)
	f(LivePlaylist, livePlaylistOf(time.Second), 200, private, true)
	f(LivePlaylist, nil, 200, noLifetime, false) // not parsable as a playlist
	f(LivePlaylist, nil, 404, noStore, false)
	f(LivePlaylist, nil, 302, noLifetime, false)
	f(LivePlaylist, nil, 400, noLifetime, false) // not a blocking reload
	f(LivePlaylist, nil, 503, noLifetime, true)
	f(Segment, nil, 200, noStore, false)
	f(Segment, nil, 403, noLifetime, false)
	f(Other, nil, 200, noLifetime, false)
	f(Other, nil, 404, noLifetime, false)
	f(EncryptionKey, nil, 200, explicitTTL(time.Hour), false)
	f(EncryptionKey, nil, 404, noLifetime, false)

	public := explicitTTL(time.Hour)
	public.Shared = true
	if v := AdjustVerdict(EncryptionKey, nil, 200, public, false, false, 0); !v.Store {
		t.Error("key that is explicitly public: not stored")
	}
}

func TestMediaVerdictStale(t *testing.T) {
	f := func(m *PlaylistSummary, v rules.Cacheability, blocked bool, swr, sie time.Duration) {
		t.Helper()
		c := Segment
		if m != nil {
			c = m.Class
		}
		got := AdjustVerdict(c, m, 200, v, blocked, true, 4*time.Second)
		if got.SWR != swr || got.SIE != sie {
			t.Errorf("class %d, %+v: swr %v, sie %v, want %v, %v", c, v, got.SWR, got.SIE, swr, sie)
		}
	}
	s := time.Second
	f(livePlaylistOf(4*s), noDirectives, false, 4*s, 12*s)
	f(livePlaylistOf(4*s), noCache, false, 4*s, 12*s)
	f(livePlaylistOf(4*s), mustAfter5s, false, 4*s, 12*s)
	f(livePlaylistOf(4*s), noCache, true, 0, 0)
	own := explicitTTL(5 * s)
	own.SWR, own.SIE = s, 0
	f(livePlaylistOf(4*s), own, false, s, 0)
	f(&PlaylistSummary{Class: Multivariant}, noDirectives, false, 30*s, 24*time.Hour)
	f(&PlaylistSummary{Class: Multivariant}, mustAfter5s, false, -1, -1)
	f(&PlaylistSummary{Class: VODPlaylist}, noDirectives, false, -1, 24*time.Hour)
	f(&PlaylistSummary{Class: VODPlaylist}, mustAfter5s, false, -1, -1)
	f(&PlaylistSummary{Class: StaticMPD}, noCache, false, -1, -1)
	f(&PlaylistSummary{Class: LiveMPD, Update: 2 * s}, noCache, false, -1, 6*s)
	f(&PlaylistSummary{Class: LiveMPD}, noDirectives, false, -1, 3*s)
	f(nil, noDirectives, false, -1, forever)
	f(nil, mustAfter5s, false, -1, -1)
	f(nil, own, false, s, 0)
}

func TestMediaVerdictNegative(t *testing.T) {
	f := func(c FileClass, status int, v rules.Cacheability, blocked, live bool, target, want time.Duration) {
		t.Helper()
		got := AdjustVerdict(c, nil, status, v, blocked, live, target)
		if !got.Store || got.Fresh != want || got.SWR != 0 || got.SIE != 0 || got.Immutable {
			t.Errorf("class %d, status %d, %+v: %+v, want fresh for %v", c, status, v, got, want)
		}
	}
	s := time.Second
	f(LivePlaylist, 404, noLifetime, false, false, 0, s)
	f(LivePlaylist, 502, noLifetime, false, false, 0, s)
	f(LivePlaylist, 404, explicitTTL(60*s), false, false, 0, s)
	f(LivePlaylist, 404, explicitTTL(s/2), false, false, 0, s/2)
	f(LivePlaylist, 404, explicitTTL(0), false, false, 0, 0)
	f(LivePlaylist, 404, noLifetime, true, false, 0, s)
	f(LivePlaylist, 400, noLifetime, true, false, 0, 250*time.Millisecond)
	f(LiveMPD, 404, noDirectives, false, false, 0, s)
	f(Multivariant, 404, noDirectives, false, false, 0, s)
	f(VODPlaylist, 410, noDirectives, false, false, 0, 5*s)
	f(StaticMPD, 500, noLifetime, false, false, 0, 5*s)
	f(Segment, 404, noDirectives, false, true, 2*s, s/2)
	f(Segment, 404, noDirectives, false, true, 10*s, s)
	f(Segment, 404, noDirectives, false, true, 0, s)
	f(Segment, 404, noDirectives, false, false, 2*s, 5*s)
	f(Segment, 404, noDirectives, false, false, 0, s) // possibly live, because its playlist is unknown
}

func TestMediaVerdictImmutable(t *testing.T) {
	if v := AdjustVerdict(Segment, nil, 206, explicitTTL(time.Hour), false, true, time.Second); !v.Immutable {
		t.Error("segment: not immutable")
	}
	if v := AdjustVerdict(Segment, nil, 200, noCache, false, true, time.Second); v.Immutable {
		t.Error("segment with no-cache: immutable")
	}
	if v := AdjustVerdict(LivePlaylist, livePlaylistOf(time.Second), 200, noCache, false, true, 0); v.Immutable {
		t.Error("live playlist: immutable")
	}
}
