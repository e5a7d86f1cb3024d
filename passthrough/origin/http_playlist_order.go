package origin

import (
	"net/http"
	"strings"
	"time"

	"go.uber.org/zap"
)

// mostOthers is how many other origins are asked for a newer playlist; one if they
// may hold the answer back.
const maxPlaylistOrigins = 3

// better returns the answer of o, or that of another origin that is better: of
// one that has what o has not, or has come further.
func (rr *retryRequest) improve(o *origin, res *http.Response, origins []*origin) (*origin, *http.Response) {
	if rr.stream == nil {
		return o, res
	}
	if rr.b.isNotFound(res) {
		if o, res = rr.retryMissing(o, res, origins); rr.b.isNotFound(res) {
			res = rr.retrySegment(o, res)
		}
	}
	if _, ok := playlistInfoOf(res); ok {
		o, res = rr.newestPlaylist(o, res, origins)
	}
	if res.StatusCode < http.StatusBadRequest {
		rr.b.streams.recordDir(rr.stream.pool, rr.stream.path, time.Now())
	}
	return o, res
}

// newest lets a playlist pass unless its viewer has seen a newer one. The origin
// of that one is asked again, then the others, and their requests go there from now on.
// If nobody has it and the best is only a little behind, the viewer gets what they have
// seen already, until somebody has caught up; else the best passes: a player bears a
// step back better than an error, and the stream has begun anew.
func (rr *retryRequest) newestPlaylist(o *origin, res *http.Response, origins []*origin) (*origin, *http.Response) {
	s, m, now := rr.stream, rr.b.streams, time.Now()
	best, _ := playlistInfoOf(res)
	if !s.isStale(best, now) {
		rr.recordPlaylist(o, res, best, now)
		return o, res
	}
	looks := now.Sub(m.progressOf(s.playlistID).searchFailed) >= searchCooldown
	if looks {
		o, res = rr.searchPlaylist(o, res, origins)
		best, _ = playlistInfoOf(res)
		m.pin(s.streamID, o.name, time.Now())
	}
	switch now = time.Now(); {
	case !s.isStale(best, now):
		m.withheld.Add(1)
	case rr.serveCached(res, best):
		m.withheld.Add(1)
		return o, res
	default:
		rr.recordRegression(o, best, looks, now)
	}
	rr.recordPlaylist(o, res, best, now)
	return o, res
}

// pass takes note of a playlist that is passed on.
func (rr *retryRequest) recordPlaylist(o *origin, res *http.Response, p playlistInfo, now time.Time) {
	s, m := rr.stream, rr.b.streams
	m.recordPlaylist(s.playlistID, p, o.name, now)
	if body, ok := res.Body.(*playlistBody); ok && !strings.Contains(strings.ToLower(res.Header.Get("Cache-Control")), "no-store") {
		m.cachePlaylist(s, cachedPlaylist{s.streamID, o.name, p, body.text, now})
	}
}

// behind reports whether the viewer may have seen a newer playlist.
func (s *streamRequest) isStale(p playlistInfo, now time.Time) bool {
	return s.progress.isCurrent(now) && p.isBefore(s.progress.playlistPosition)
}

// search asks others for a playlist that is not behind, and returns the newest
// there is.
func (rr *retryRequest) searchPlaylist(o *origin, res *http.Response, origins []*origin) (*origin, *http.Response) {
	s := rr.stream
	best, _ := playlistInfoOf(res)
	usable, limit := rr.b.filterUsable(origins), maxPlaylistOrigins
	if s.blocking {
		limit = 1
	}
	for _, other := range rr.untried(moveToFront(usable, usable, s.progress.origin), limit) {
		found, err := rr.sendExtra(other)
		if err != nil {
			continue // it has been counted against the origin
		}
		p, ok := playlistInfoOf(found)
		if !ok || !best.isBefore(p.playlistPosition) {
			found.Body.Close() //nolint:errcheck // nobody reads it
			continue
		}
		if o, res, best = other, found, p; !s.isStale(best, time.Now()) {
			break
		}
	}
	return o, res
}

// wentBack takes note of a playlist that is passed on for want of a newer one.
func (rr *retryRequest) recordRegression(o *origin, p playlistInfo, looked bool, now time.Time) {
	s, m := rr.stream, rr.b.streams
	m.regressed.Add(1)
	if looked && m.recordFailedSearch(s.playlistID, now) {
		rr.b.log.Warn("playlist goes back: no origin has one as new as before", zap.String("path", s.path), zap.String("origin", o.name),
			zap.Uint64("sequence", p.first), zap.Uint64("before", s.progress.first))
	}
}
