package origin

import (
	"io"
	"net/http"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestStreamKey(t *testing.T) {
	m := newStreamTracker(prometheus.NewRegistry())
	f := func(path, want string) {
		t.Helper()
		if got := m.streamKey(path); got != want {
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

// A playlist without a playlist extension is recognized by its first line, and does not move backward either.
func TestPlaylistsByAnyName(t *testing.T) {
	f := func(name string) {
		t.Helper()
		one, two := newLiveOrigin(t, 100), newLiveOrigin(t, 100)
		for _, o := range []*liveOrigin{one, two} {
			o.hook = func(w http.ResponseWriter, _ *http.Request) bool {
				_, _ = io.WriteString(w, livePlaylist(o.first.Load(), 6))
				return true
			}
		}
		b := newLiveBalancer(t, one, two)
		url := dirPreferring(t, b, 0) + name
		sequence(t, b, url) // served by either origin
		asked := one.asked.Load()
		sequence(t, b, url)
		if one.asked.Load() != asked+1 {
			t.Errorf("%s: routed to another origin than the rest of its folder", name)
		}
		one.first.Store(80)
		if n := sequence(t, b, url); n != 100 {
			t.Errorf("%s went back to %d", name, n)
		}
	}
	f("/index.m3u8")
	f("/live.php?channel=2")
	f("/live")
}
