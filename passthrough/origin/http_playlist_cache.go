package origin

import (
	"bytes"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"weir/passthrough/health"
)

const (
	// maxLastPlaylists and maxLastText bound what is kept of playlists: 256 of up to 64 KiB
	// each, 16 MiB in all. A viewer who finds no room may see the playlist go back once.
	maxCachedPlaylists     = 256
	maxCachedPlaylistBytes = 64 << 10
	// fewBehind is by how many segments an origin may be behind another that is
	// gone, so that its playlist is held back until it has caught up. One that is
	// further behind numbers them otherwise.
	maxSegmentsBehind = 3
	// laterShare is the part of a target duration after which a segment is asked
	// for once more that an origin has not yet, and laterTimes how often.
	segmentRetryDivisor, segmentRetries = 4, 6
)

// A lastPlaylist is the playlist that was last passed on of some stream.
type cachedPlaylist struct {
	streamID uint64
	origin   string // that gave it
	info     playlistInfo
	text     []byte
	at       time.Time // when
}

// keep remembers a playlist that is passed on, for when its origin is gone and the
// others are not as far. What was made for one request is of no use.
func (m *streamTracker) cachePlaylist(s *streamRequest, l cachedPlaylist) {
	if s.hasDirectives || s.cacheID == 0 || l.info.ended || len(l.text) > maxCachedPlaylistBytes {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if at, _ := m.progress.Peek(s.playlistID); at.playlistPosition == l.info.playlistPosition { // it was not overtaken
		m.lastPlaylists.Add(s.cacheID, l)
	}
}

// lastFor returns the playlist that viewers have seen instead of one that is a little
// behind it.
func (m *streamTracker) cachedInsteadOf(s *streamRequest, behind playlistInfo) (l cachedPlaylist, ok bool) {
	if s.hasDirectives || s.cacheID == 0 {
		return cachedPlaylist{}, false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	l, ok = m.lastPlaylists.Get(s.cacheID)
	return l, ok && !l.info.isBefore(s.progress.playlistPosition) && behind.next+maxSegmentsBehind >= l.info.next
}

// listed returns the target duration of a stream of which viewers have a playlist
// that lists a file, and have it from another origin than o.
func (m *streamTracker) findListing(key uint64, name string, o *origin) (target time.Duration, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range m.lastPlaylists.Keys() {
		l, _ := m.lastPlaylists.Peek(id)
		if l.streamID == key && l.origin != o.name && time.Since(l.at) < 3*l.info.target+minPlaylistTTL && l.references(name) {
			return l.info.target, true
		}
	}
	return 0, false
}

// lists reports whether it has a segment or part of that name, in whatever folder.
func (l *cachedPlaylist) references(name string) bool {
	for rest := l.text; ; {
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

// again answers with the playlist that viewers have seen already, instead of one
// that is a little behind: to them the stream has paused, and not gone back.
func (rr *retryRequest) serveCached(res *http.Response, best playlistInfo) bool {
	l, ok := rr.b.streams.cachedInsteadOf(rr.stream, best)
	if !ok {
		return false
	}
	res.Body.Close() //nolint:errcheck // it has been read
	res.Body, res.ContentLength = &playlistBody{bytes.NewReader(l.text), l.info, l.text}, int64(len(l.text))
	for _, name := range []string{"Content-Length", "Etag", "Last-Modified", "Content-Md5", "Digest", "Content-Digest", "Repr-Digest"} {
		res.Header.Del(name)
	}
	return true
}

// detach reads an answer's body to its end, so that it holds no place at its origin, unless
// it is long.
func bufferBody(res *http.Response) {
	text, err := io.ReadAll(io.LimitReader(res.Body, maxCachedPlaylistBytes))
	if err != nil || len(text) == maxCachedPlaylistBytes {
		res.Body = prefixedBody{io.MultiReader(bytes.NewReader(text), res.Body), res.Body}
		return
	}
	res.Body.Close() //nolint:errcheck // it has been read
	res.Body = io.NopCloser(bytes.NewReader(text))
}

// later asks o again for a segment that viewers know of by a playlist of an origin
// that was ahead of it, and is gone: it will have it soon.
func (rr *retryRequest) retrySegment(o *origin, res *http.Response) *http.Response {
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
		if !m.spend(s.pool, time.Now()) && i < segmentRetries-1 { // the last time is free: there is such a segment
			continue
		}
		found, err := rr.sendExtra(o)
		if err != nil {
			break
		}
		if found.StatusCode < http.StatusBadRequest {
			res.Body.Close() //nolint:errcheck // nobody reads it
			m.found.Add(1)
			return found
		}
		found.Body.Close() //nolint:errcheck // nobody reads it
	}
	return res
}
