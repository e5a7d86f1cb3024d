package consistency

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy/traffic/manifest"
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

// serve passes a playlist for the path through the tracker.
func serve(m *Tracker, path, text string) {
	r := m.NewRequest(httptest.NewRequest(http.MethodGet, path, nil), Scope{Pool: "/", Key: m.StreamKey(path)})
	res := Response{&http.Response{StatusCode: http.StatusOK}, "o", nil}
	res.Manifest = r.Parse(res, []byte(text))
	r.SeeksLiveManifest(res)
	r.Serve(res, false)
}

func TestPlaylistCacheIsBounded(t *testing.T) {
	m := newTestTracker()
	serve(m, "/index.m3u8", playlistText(1, 3)+strings.Repeat("\n", maxCachedPlaylistBytes))
	if len(m.lastPlaylists.all()) != 0 {
		t.Error("kept an oversized playlist")
	}
	for i := range 2 * maxShortPlaylists {
		serve(m, fmt.Sprintf("/%d/index.m3u8", i), playlistText(1, 3))
	}
	if n := len(m.lastPlaylists.all()); n != maxShortPlaylists {
		t.Errorf("kept %d playlists, want %d", n, maxShortPlaylists)
	}
}

// A playlist references a file only by its exact name, not by a similar one.
func TestPlaylistReferences(t *testing.T) {
	l := &cachedPlaylist{Manifest: parse(nil, []byte(
		"#EXTM3U\n#EXT-X-MAP:URI=\"init.mp4\"\n#EXTINF:2,\nseg17.ts\n#EXTINF:2,\r\nhttp://cdn/x/seg18.ts?t=1\r\n"))}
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
	return NewTracker(Config{
		Streams: manifest.NewIndex(),
		IsDown:  func(string) bool { return false }, HasEncoders: func() bool { return true },
		Metrics: prometheus.NewRegistry(), Log: zap.NewNop(),
	})
}

func TestStreamTablesAreBounded(t *testing.T) {
	m := newTestTracker()
	for i := range maxPlacements + 1 {
		serve(m, fmt.Sprintf("/%d/index.m3u8", i), playlistText(1, 1))
		res := &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("#EXTM3U\n"))}
		m.Sniff(fmt.Sprint("/file", i), res)
		io.Copy(io.Discard, res.Body) //nolint:errcheck // reads from memory
	}
	got := [...]int{
		m.viewings.Len(), m.placements.Len(), m.heads.Len(), m.playlists.Len(), m.Offsets.Tails.Len(), m.dates.Len(),
	}
	const streams = maxStreamEntries
	if want := [...]int{maxPlacements, maxPlacements, streams, streams, streams, streams}; got != want {
		t.Errorf("the tables have %d entries, want %d", got, want)
	}
	for i := range maxStreamEntries + 1 {
		r := &Request{tracker: m, stream: fmt.Sprint(i), sharedID: uint64(i), listedBy: uint64(i)}
		r.own, r.shared = numbering{table: m.Offsets}, numbering{table: m.Offsets}
		res := Response{&http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("x"))}, "o", nil}
		r.SampleClock(res)
		io.Copy(io.Discard, res.Body) // reads from memory
		r.Compare("o", nil, nil)
		res.Manifest = &Manifest{born: m.Now()}
		r.compareFixed(res, nil)
	}
	for _, n := range []int{m.clocks.Len(), m.samples.Len(), m.comparisons.Len(), m.sightings.Len()} {
		if n != streams {
			t.Errorf("a table of packagers has %d entries, want %d", n, streams)
		}
	}
	for id := range uint64(maxSessions + 1) {
		m.issue(id, "o")
	}
	if n := m.sessions.Len(); n != maxSessions {
		t.Errorf("%d sessions, want %d", n, maxSessions)
	}
}
