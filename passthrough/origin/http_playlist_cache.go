package origin

import (
	"bytes"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"weir/passthrough/health"
	"weir/passthrough/internal/httpclient"
)

const (
	// maxCachedPlaylists and maxCachedPlaylistBytes limit the playlist cache to 16 MiB. A playlist that is not cached
	// may move backward once after a failover.
	maxCachedPlaylists     = 256
	maxCachedPlaylistBytes = 64 << 10
	// A segment that a lagging origin does not have yet is retried up to segmentRetries times, at intervals of the
	// target duration divided by segmentRetryDivisor.
	segmentRetryDivisor, segmentRetries = 4, 6
)

// A cachedPlaylist is the most recently served version of a live playlist.
type cachedPlaylist struct {
	streamID uint64
	origin   string // name of the origin that served it
	info     playlistInfo
	text     []byte
	at       time.Time // when it was served
}

// cachePlaylist stores a served playlist, for use if its origin dies and the others lag behind. It skips responses that
// are specific to one request.
func (t *httpStreamTracker) cachePlaylist(s *multiOriginRequest, l cachedPlaylist) {
	if s.hasDirectives || l.info.ended || len(l.text) > maxCachedPlaylistBytes {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// Cache the playlist only if no newer one has been served in the meantime.
	if at, _ := t.progress.Peek(s.playlistID); at.playlistPosition == l.info.playlistPosition {
		t.lastPlaylists.Add(s.cacheID, l)
	}
}

// cachedInsteadOf returns the cached playlist to serve in place of behind, an origin's outdated playlist. ok is false
// if there is no suitable cached playlist, or if behind cannot catch up with it.
func (t *httpStreamTracker) cachedInsteadOf(s *multiOriginRequest, behind playlistInfo) (l cachedPlaylist, ok bool) {
	if s.hasDirectives {
		return cachedPlaylist{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l, ok = t.lastPlaylists.Get(s.cacheID)
	return l, ok && !l.info.isBefore(s.progress.playlistPosition) && behind.canCatchUp(l.info.playlistPosition)
}

// findListing reports whether an origin other than o recently served a playlist that lists the segment file name, and
// returns that playlist's target duration. It searches the cached playlists of the stream identified by key.
func (t *httpStreamTracker) findListing(key uint64, name string, o *origin) (target time.Duration, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range t.lastPlaylists.Keys() {
		l, _ := t.lastPlaylists.Peek(id)
		if l.streamID == key && l.origin != o.name && time.Since(l.at) < 3*l.info.target+minPlaylistTTL &&
			l.references(name) {
			return l.info.target, true
		}
	}
	return 0, false
}

// references reports whether the playlist has a segment or part with this file name, in any directory.
func (p *cachedPlaylist) references(name string) bool {
	for rest := p.text; ; {
		i := bytes.Index(rest, []byte(name))
		if i < 0 {
			return false
		}
		before, after := i == 0 || bytes.IndexByte([]byte("/\"\n\r"), rest[i-1]) >= 0, rest[i+len(name):]
		if before && (len(after) == 0 || bytes.IndexByte([]byte("?\"\r\n"), after[0]) >= 0) {
			return true
		}
		rest = after
	}
}

// serveCached replaces a slightly outdated playlist in res with the cached one, so that players see a pause rather than
// a jump backward. It reports whether it did.
func (rr *retryableRequest) serveCached(res *http.Response, best playlistInfo) bool {
	l, ok := rr.b.streams.cachedInsteadOf(rr.stream, best)
	if !ok {
		return false
	}
	res.Body.Close() //nolint:errcheck // already read to the end
	res.Body, res.ContentLength = &playlistBody{bytes.NewReader(l.text), l.info, l.text}, int64(len(l.text))
	for _, name := range []string{
		"Content-Length", "Etag", "Last-Modified", "Content-Md5", "Digest", "Content-Digest", "Repr-Digest",
	} {
		res.Header.Del(name)
	}
	return true
}

// bufferBody reads a short response body into memory, so that it no longer counts toward the origin's load.
func bufferBody(res *http.Response) {
	if body, ok := res.Body.(*httpclient.Body); ok {
		body.Peek(maxCachedPlaylistBytes, 0) //nolint:errcheck // the viewer's read repeats it
	}
}

// retrySegment polls o for a segment that o does not have yet, if another origin's playlist has listed it. That happens
// after a failover from an origin that was ahead, and o should have the segment soon.
func (rr *retryableRequest) retrySegment(o *origin, res *http.Response) *http.Response {
	s, m := rr.stream, rr.b.streams
	name := path.Base(s.path)
	target, ok := m.findListing(s.streamID, name, o)
	if !ok || slices.Contains([]string{"/", "."}, name) || strings.HasSuffix(name, ".m3u8") {
		return res
	}
	bufferBody(res)
	for i := range segmentRetries {
		if !health.SleepUntil(rr.req.Context(), time.Now().Add(target/segmentRetryDivisor)) {
			break
		}
		// the last attempt ignores the budget, since the segment is known to exist
		if !s.pool.budget.spend() && i < segmentRetries-1 {
			continue
		}
		found, err := rr.sendExtra(o)
		if err != nil {
			break
		}
		if found.StatusCode < http.StatusBadRequest {
			res.Body.Close() //nolint:errcheck // the response is discarded
			m.found.Add(1)
			return found
		}
		found.Body.Close() //nolint:errcheck // the response is discarded
	}
	return res
}
