package origin

import (
	"net/http"
	"strings"
	"time"

	"go.uber.org/zap"
)

// maxPlaylistOrigins limits the other origins that are searched for a newer playlist. A blocking reload tries only one.
const maxPlaylistOrigins = 3

// improve looks for a better response if res is a 404 or 410 for a stream's file, or an outdated live playlist. It
// returns the best response, which may be res, and its origin.
func (rr *retryableRequest) improve(o *origin, res *http.Response, origins []*origin) (*origin, *http.Response) {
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

// newestPlaylist keeps a live playlist from moving backward. If res is older than a playlist that was already served,
// it tries that playlist's origin and then the others, and pins the stream to the best one. If all of them lag
// slightly, it serves the cached playlist until one catches up. If they lag further, the stream has probably restarted,
// and it serves the best available, because players handle a jump better than an error.
func (rr *retryableRequest) newestPlaylist(o *origin, res *http.Response, origins []*origin) (*origin, *http.Response) {
	s, m, now := rr.stream, rr.b.streams, time.Now()
	best, _ := playlistInfoOf(res)
	if !s.progress.supersedes(best, o.name, now) {
		rr.recordPlaylist(o, res, best, now)
		return o, res
	}
	searches := now.Sub(m.progressOf(s.playlistID).searchFailed) >= searchCooldown
	if searches {
		o, res = rr.searchPlaylist(o, res, origins)
		best, _ = playlistInfoOf(res)
		m.pin(s.streamID, o.name, time.Now())
	}
	switch now = time.Now(); {
	case !s.progress.supersedes(best, o.name, now):
		m.withheld.Add(1)
	case rr.serveCached(res, best):
		m.withheld.Add(1)
		return o, res
	default:
		rr.recordRegression(o, best, searches, now)
	}
	rr.recordPlaylist(o, res, best, now)
	return o, res
}

// recordPlaylist records the position of a playlist that is being served, and caches it if allowed.
func (rr *retryableRequest) recordPlaylist(o *origin, res *http.Response, p playlistInfo, now time.Time) {
	s, m := rr.stream, rr.b.streams
	m.recordPlaylist(s.playlistID, p, o.name, now)
	if body, ok := res.Body.(*playlistBody); ok &&
		!strings.Contains(strings.ToLower(res.Header.Get("Cache-Control")), "no-store") {
		m.cachePlaylist(s, cachedPlaylist{s.streamID, o.name, p, body.text, now})
	}
}

// searchPlaylist tries other origins until one has a playlist that is not stale, and returns the newest response.
func (rr *retryableRequest) searchPlaylist(o *origin, res *http.Response, origins []*origin) (*origin, *http.Response) {
	s := rr.stream
	best, _ := playlistInfoOf(res)
	usable, limit := rr.b.filterUsable(origins), maxPlaylistOrigins
	if s.blocking {
		limit = 1
	}
	for _, other := range rr.untried(moveToFront(usable, usable, s.progress.origin), limit) {
		found, err := rr.sendExtra(other)
		if err != nil {
			continue // already recorded as a failure of that origin
		}
		p, ok := playlistInfoOf(found)
		if !ok || !best.isBefore(p.playlistPosition) {
			found.Body.Close() //nolint:errcheck // the response is discarded
			continue
		}
		if o, res, best = other, found, p; !s.progress.supersedes(best, o.name, time.Now()) {
			break
		}
	}
	return o, res
}

// recordRegression counts and logs a stale playlist that is served because no origin has a newer one.
func (rr *retryableRequest) recordRegression(o *origin, p playlistInfo, searched bool, now time.Time) {
	s, m := rr.stream, rr.b.streams
	m.regressed.Add(1)
	if searched && m.recordFailedSearch(s.playlistID, now) {
		rr.b.log.Warn("playlist moved backward: no origin has reached the last served sequence number",
			zap.String("path", s.path), zap.String("origin", o.name),
			zap.Uint64("sequence", p.first), zap.Uint64("before", s.progress.first))
	}
}
