package consistency

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
)

func playlistText(first uint64, segments int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
	for i := range segments {
		fmt.Fprintf(&b, "#EXTINF:2.0,\nseg%d.ts\n", first+uint64(i))
	}
	return b.String()
}

// fakeOrigins are origins a, b and c, whose playlists start at the given sequence numbers.
type fakeOrigins struct {
	first map[string]uint64
	tried string
}

func (*fakeOrigins) Spend() bool { return true }

func (*fakeOrigins) Prefer(_, _ string) {}

func (o *fakeOrigins) Untried() []string {
	return slices.DeleteFunc([]string{"a", "b", "c"}, func(name string) bool { return strings.Contains(o.tried, name) })
}

func (o *fakeOrigins) Send(origin string) (*http.Response, error) {
	o.tried += origin
	text := []byte(playlistText(o.first[origin], 3))
	info, _, _ := scanPlaylist(text)
	return &http.Response{StatusCode: http.StatusOK, Body: newPlaylistBody(info, text, "")}, nil
}

func TestPlaylistSearch(t *testing.T) {
	tracker, now := newTestTracker(), time.Now()
	tracker.Now = func() time.Time { return now }
	first := map[string]uint64{"a": 500, "b": 501, "c": 1000}
	f := func(origin, query string, want uint64, wantTried string) {
		t.Helper()
		r := tracker.NewRequest(httptest.NewRequest(http.MethodGet, "/cam/index.m3u8"+query, nil), "/", "/cam")
		origins := &fakeOrigins{first: first}
		res, _ := origins.Send(origin)
		got := r.Improve(t.Context(), Response{res, origin}, origins).playlist().info.first
		if got != want || origins.tried != wantTried {
			t.Errorf("got sequence %d after trying %s, want %d after %s", got, origins.tried, want, wantTried)
		}
	}
	f("c", "", 1000, "c")
	f("c", "?_HLS_skip=YES", 1000, "c")
	f("a", "", 1000, "ac") // the origin that served the last playlist comes first
	first["c"] = 400
	f("a", "", 501, "acb")
	now = now.Add(searchCooldown / 2)
	f("a", "", 500, "a")
	now = now.Add(searchCooldown / 2) // a skipped search does not extend the cooldown
	f("a", "?_HLS_msn=1003", 500, "ac")
	if n := tracker.lastPlaylists.Len(); n != 1 {
		t.Errorf("%d playlists are kept, want 1", n)
	}
}
