package origin

import (
	"io"
	"net/http"
	"testing"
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
