package origin

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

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

// A playlist that is requested with "Range: bytes=0-", as ffmpeg does, does not move backward.
func TestRangedPlaylistDoesNotGoBack(t *testing.T) {
	for _, name := range []string{"/index.m3u8", "/live"} {
		one, two := newLiveOrigin(t, 1000), newLiveOrigin(t, 1000)
		for _, o := range []*liveOrigin{one, two} {
			o.hook = func(w http.ResponseWriter, r *http.Request) bool {
				http.ServeContent(w, r, "", time.Time{}, strings.NewReader(livePlaylist(o.first.Load(), 6)))
				return true
			}
		}
		b := newLiveBalancer(t, one, two)
		url := dirPreferring(t, b, 0) + name
		f := func(want int) {
			t.Helper()
			code, body := fetchText(t, b, "GET", url, "Range", "bytes=0-")
			if code != want || body != livePlaylist(1000, 6) {
				t.Errorf("%s: got %d %q, want %d and sequence 1000", name, code, body, want)
			}
		}
		f(206)
		f(206)
		one.first.Store(999)
		f(206) // from the other origin
		two.kill()
		f(200) // the last served playlist
	}
}
