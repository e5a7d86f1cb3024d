package consistency

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
)

func TestStreamKey(t *testing.T) {
	m := newTestTracker()
	f := func(path, want string) {
		t.Helper()
		if got := m.StreamKey(path); got != want {
			t.Errorf("streamKey(%q) = %q, want %q", path, got, want)
		}
	}
	f("/cam/index.m3u8", "/cam")
	f("/cam/seg7.ts", "/cam")
	f("/cam/SEG7.TS", "/cam")
	f("/cam/a_part12.mp4", "/cam")
	f("/cam/a_init.mp4", "/cam")
	f("/cam/init.mp4", "/cam")
	f("/cam/chunk-3.m4s", "/cam")
	f("/cam/audio7.aac", "/cam")
	f("/cam/sub.vtt", "/cam")
	f("/cam/x.key", "/cam")
	f("/cam/manifest.mpd", "/cam")
	f("/index.m3u8", "/")
	f("/movies/movie.mp4", "")
	f("/radio.mp3", "/radio.mp3")
	f("/radio.aac", "/radio.aac")
	f("/a/radio.ogg", "/a/radio.ogg")
	f("/", "")
	f("/folder/", "")
	f("/stream", "")
	f("/a/x.html", "")
	f("/.mp4", "")
	f("", "")
}

func TestProgressExpires(t *testing.T) {
	now := time.Now()
	f := func(target, since time.Duration, want bool) {
		t.Helper()
		m := playlistProgress{target: target, advanced: now.Add(-since)}
		if got := m.isCurrent(now); got != want {
			t.Errorf("target %v, after %v: holds = %v", target, since, got)
		}
	}
	f(time.Second, minPlaylistTTL, true)
	f(time.Second, minPlaylistTTL+1, false)
	f(6*time.Second, 18*time.Second, true)
	f(6*time.Second, 18*time.Second+1, false)
	if (&playlistProgress{}).isCurrent(now) {
		t.Error("what was never seen holds")
	}
}

func TestPlaylistCacheIsBounded(t *testing.T) {
	m := newTestTracker()
	m.cachePlaylist(&Request{cacheID: 1}, cachedPlaylist{text: make([]byte, maxCachedPlaylistBytes+1)})
	if m.lastPlaylists.Len() != 0 {
		t.Error("kept an oversized playlist")
	}
	for i := range uint64(2 * maxCachedPlaylists) {
		m.cachePlaylist(&Request{cacheID: i + 1}, cachedPlaylist{})
	}
	if n := m.lastPlaylists.Len(); n != maxCachedPlaylists {
		t.Errorf("kept %d playlists, want %d", n, maxCachedPlaylists)
	}
}

// A playlist references a file only by its exact name, not by a similar one.
func TestPlaylistReferences(t *testing.T) {
	l := &cachedPlaylist{text: []byte(
		"#EXTM3U\n#EXT-X-MAP:URI=\"init.mp4\"\n#EXTINF:2,\nseg17.ts\n#EXTINF:2,\r\nhttp://cdn/x/seg18.ts?t=1\r\n")}
	for name, want := range map[string]bool{
		"seg17.ts": true, "seg18.ts": true, "init.mp4": true, "7.ts": false, ".ts": false, "seg1": false,
		"seg19.ts": false,
	} {
		if l.references(name) != want {
			t.Errorf("%s: %v", name, !want)
		}
	}
}

func newTestTracker() *Tracker {
	return NewTracker(Config{Metrics: prometheus.NewRegistry(), Log: zap.NewNop()})
}

func TestStreamTablesAreBounded(t *testing.T) {
	m, now := newTestTracker(), time.Now()
	for i := range maxStreamEntries + 1 {
		req := httptest.NewRequest(http.MethodGet, fmt.Sprintf("/%d/index.m3u8", i), nil)
		r := m.NewRequest(req, "/", m.StreamKey(req.URL.Path))
		m.recordPlaylist(r.playlistID, playlistInfo{}, "o", now)
		r.observe(Response{&http.Response{Body: newPlaylistBody(playlistInfo{}, nil, "")}, "o"}, nil)
		res := &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("#EXTM3U\n"))}
		m.Sniff(fmt.Sprint("/file", i), res)
		io.Copy(io.Discard, res.Body) //nolint:errcheck // reads from memory
	}
	for i, n := range []int{m.progress.Len(), m.heads.Len(), m.playlists.Len()} {
		if n != maxStreamEntries {
			t.Errorf("table %d has %d entries, want %d", i, n, maxStreamEntries)
		}
	}
	for id := range uint64(maxSessions + 1) {
		m.issue(id, "o")
	}
	if n := m.sessions.Len(); n != maxSessions {
		t.Errorf("%d sessions, want %d", n, maxSessions)
	}
}
