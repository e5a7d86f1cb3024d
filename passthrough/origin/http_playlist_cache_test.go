package origin

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// If the leading origin dies and the other lags slightly, viewers see the playlist pause rather than move backward.
func TestPlaylistPauses(t *testing.T) {
	one, two := newLiveOrigin(t, 1000), newLiveOrigin(t, 997)
	b := newLiveBalancer(t, one, two)
	url := dirPreferring(t, b, 0) + "/index.m3u8"
	f := func(ask string, want, back uint64) {
		t.Helper()
		if n := sequence(t, b, url+ask); n != want || b.router.streams.Regressed.Load() != back {
			t.Errorf("%s: sequence = %d, %d went back, want %d, %d",
				ask, n, b.router.streams.Regressed.Load(), want, back)
		}
	}
	f("", 1000, 0)
	one.kill()
	f("", 1000, 0)
	two.first.Store(999)
	f("", 1000, 0)
	f("?_HLS_skip=YES", 999, 1) // a delta update is never served from the cache
	two.first.Store(1001)
	f("", 1001, 1)
	two.first.Store(1000) // the origin catches up
	f("", 1001, 1)
	two.first.Store(997) // too far behind to be withheld
	f("", 997, 2)
	ageProgress(b, 4*time.Minute) // more than three target durations
	f("", 997, 2)
	two.first.Store(996)
	f("", 997, 2)
	ageProgress(b, 4*time.Minute)
	f("", 996, 2)
	wantSessionsReleased(t, b)
}

// A cached playlist is served without the headers that describe the replaced body.
func TestCachedPlaylistHeaders(t *testing.T) {
	one, two := newLiveOrigin(t, 1000), newLiveOrigin(t, 999)
	two.hook = func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("Etag", `"two"`)
		w.Header().Set("X-Origin", "two")
		fmt.Fprint(w, livePlaylist(999, 6))
		return true
	}
	b := newLiveBalancer(t, one, two)
	url := dirPreferring(t, b, 0) + "/index.m3u8"
	_, before := fetchText(t, b, "GET", url)
	one.kill()
	res, err := b.RoundTrip(newRequest(t, "GET", url, nil))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if text, err := io.ReadAll(res.Body); err != nil || string(text) != before ||
		res.ContentLength != int64(len(before)) {
		t.Errorf("%v, %d bytes of %d\n%s", err, len(text), res.ContentLength, text)
	}
	if h := res.Header; h.Get("Etag") != "" || h.Get("X-Origin") != "two" || h.Get("Content-Length") != "" {
		t.Errorf("header %v", h)
	}
}

// The playlist that stands in for a lagging one does not show one viewer's token to another.
func TestCachedPlaylistStaysWithItsViewer(t *testing.T) {
	one, two := newLiveOrigin(t, 1000), newLiveOrigin(t, 999)
	for _, o := range []*liveOrigin{one, two} {
		o.hook = func(w http.ResponseWriter, r *http.Request) bool {
			fmt.Fprint(w, strings.ReplaceAll(livePlaylist(o.first.Load(), 6), ".ts", ".ts?t="+r.Header.Get("X-Token")))
			return true
		}
	}
	b := newLiveBalancer(t, one, two)
	request := "GET " + dirPreferring(t, b, 0) + "/index.m3u8"
	_, before := exchangeWith(t, b, request, "X-Token", "ann")
	one.kill()
	if _, got := exchangeWith(t, b, request, "X-Token", "ann"); got != before {
		t.Errorf("the same viewer got %s", got)
	}
	if _, got := exchangeWith(t, b, request, "X-Token", "bob"); !strings.Contains(got, "t=bob") {
		t.Errorf("another viewer got %s", got)
	}
}

// A segment listed by a dead origin is retried until a lagging origin has it. Unlisted segments are not retried.
func TestSegmentComesLater(t *testing.T) {
	f := func(name string, behind, want time.Duration, code int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b")
			dir, gone := dirPreferring(t, b, 0), new(atomic.Bool)
			began := time.Now()
			servePipes(b, func(addr string, r *http.Request) (string, time.Duration) {
				switch {
				case addr == b.table.all()[0].addr && gone.Load():
					return hangUp, 0
				case strings.HasSuffix(r.URL.Path, ".m3u8"):
					return livePlaylist(1000, 6), 0
				case addr == b.table.all()[0].addr || time.Since(began) >= behind:
					return "media", 0
				}
				return "404 Not Found", 0
			})
			_, _ = fetchText(t, b, "GET", dir+"/index.m3u8")
			gone.Store(true)
			got, _ := fetchText(t, b, "GET", dir+name)
			if d := time.Since(began); got != code || d != want {
				t.Errorf("%s after %v: %d after %v, want %d after %v", name, behind, got, d, code, want)
			}
			closeIdle(b)
		})
	}
	const share = time.Minute / 4 // the target duration is one minute
	f("/seg1005.ts", 0, 0, 200)
	f("/seg1005.ts", 20*time.Second, 2*share, 200)
	f("/seg1005.ts", time.Hour, 6*share, 404)
	f("/seg1006.ts", 20*time.Second, 0, 404)
}

// When the leading origin freezes, viewers wait little longer than for a hedge, whichever origin they are routed to.
func TestLeadingOriginFreezes(t *testing.T) {
	f := func(name string, routedTo int, want time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b")
			defer closeIdle(b)
			dir, isFrozen, began := dirPreferring(t, b, routedTo), new(atomic.Bool), time.Now()
			playlist := func(first uint64) string { return strings.Replace(livePlaylist(first, 6), ":60", ":1", 1) }
			servePipes(b, func(addr string, r *http.Request) (string, time.Duration) {
				switch isLeader := addr == b.table.all()[0].addr; {
				case isLeader && isFrozen.Load():
					return "", time.Minute
				case isLeader:
					return playlist(1000), 0
				case isFrozen.Load() && strings.HasSuffix(r.URL.Path, ".m3u8"):
					return playlist(999), 0
				case time.Since(began) > time.Second:
					return "media", 0
				}
				return "404 Not Found", 0
			})
			latency(t, b, "GET", dir+"/index.m3u8")
			isFrozen.Store(true)
			if d := latency(t, b, "GET", dir+name); d != want {
				t.Errorf("%s through origin %d took %v, want %v", name, routedTo, d, want)
			}
		})
	}
	for routedTo := range 2 {
		f("/index.m3u8", routedTo, time.Second)
		f("/seg1005.ts", routedTo, 1250*time.Millisecond)
	}
}

// After the leading origin has failed, the playlist stands still for as long as the other one needs to catch up. An
// origin with unrelated numbers is not waited for. This playlist cannot be renumbered.
func TestPlaylistWaitsForLaggingOrigin(t *testing.T) {
	f := func(lag uint64, cookie string, isAwaited bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b")
			url, began := dirPreferring(t, b, 0)+"/index.m3u8", time.Now()
			playlistAt := func(first uint64) string {
				return strings.Replace(livePlaylist(first, 6), "DURATION:60", "DURATION:2\n#EXT-X-PART-INF:PART-TARGET=1", 1)
			}
			servePipes(b, func(addr string, _ *http.Request) (string, time.Duration) {
				switch n := uint64(time.Since(began) / (2 * time.Second)); {
				case addr != b.table.all()[0].addr:
					return playlistAt(1000 - lag + n), 0
				case n == 0:
					return playlistAt(1000), 0
				}
				return hangUp, 0
			})
			for n := range uint64(40) {
				req, want := newRequest(t, "GET", url, nil), 1000-lag+n
				if req.Header.Set("Cookie", cookie); isAwaited || n == 0 {
					want = max(want, 1000)
				}
				res, err := b.RoundTrip(req)
				if err != nil {
					t.Fatal(err)
				}
				if text, _ := io.ReadAll(res.Body); string(text) != playlistAt(want) {
					t.Errorf("%d behind, reload %d: want sequence %d, got\n%s", lag, n, want, text)
				}
				res.Body.Close()
				time.Sleep(2 * time.Second)
			}
			closeIdle(b)
		})
	}
	f(3, "", true)
	f(4, "session=1", true)
	f(30, "", true)
	f(500, "", false)
}
