package origin

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy/proxytest"
	"weir/proxy/traffic/manifest"
)

// pollPlaylist reloads a playlist like a player until stop is closed, and fails the test if it moves backward.
func pollPlaylist(t testing.TB, b *Balancer, url string, stop <-chan struct{}, loads *atomic.Int64) {
	var seen uint64
	for {
		select {
		case <-stop:
			return
		default:
		}
		n := sequence(t, b, url)
		if n < seen {
			t.Errorf("%s: MEDIA-SEQUENCE went from %d to %d", url, seen, n)
			return
		}
		seen = n
		loads.Add(1)
	}
}

// The playlist never moves backward while its origin is killed twenty times and restarts with lower sequence numbers.
func TestPlaylistsNeverGoBackOverTwentyKills(t *testing.T) {
	origins := []*liveOrigin{newLiveOrigin(t, 1000), newLiveOrigin(t, 990)}
	b := newLiveBalancer(t, origins...)
	stop, loads := make(chan struct{}), new([6]atomic.Int64)
	var wg sync.WaitGroup
	for i := range loads {
		url := fmt.Sprintf("%s/index%d.m3u8", dirPreferring(t, b, i%2), i/2)
		wg.Go(func() { pollPlaylist(t, b, url, stop, &loads[i]) })
	}
	finish := sync.OnceFunc(func() {
		close(stop)
		wg.Wait()
	})
	t.Cleanup(finish)
	sampled := func() { // let earlier requests finish, so that none sees two kills
		var until [6]int64
		for i := range loads {
			until[i] = loads[i].Load() + 2
		}
		proxytest.WaitFor(t, "players make progress", func() bool {
			withLongTimeouts(b) // repeat, because the estimates decay over a few hundred responses
			for i := range loads {
				if loads[i].Load() < until[i] && !t.Failed() {
					return false
				}
			}
			return true
		})
	}
	for i := range 20 {
		victim, other := origins[0], origins[1]
		if rand.IntN(2) == 0 {
			victim, other = other, victim
		}
		sampled()
		// equal to the other origin, or slightly ahead
		victim.first.Store(max(victim.first.Load(), other.first.Load()+rand.Uint64N(3)))
		sampled()
		other.first.Store(max(other.first.Load(), victim.first.Load())) // the other encoder keeps running

		// Every other time, it restarts between two reloads, while it still has its players.
		if i%2 == 0 {
			victim.kill()
			sampled()
			other.first.Add(rand.Uint64N(5))
			sampled()
		}
		victim.revive(b, rand.Uint64N(other.first.Load()))
		sampled()
	}
	finish()
	if b.router.streams.Withheld.Load() == 0 || b.router.streams.Regressed.Load() != 0 {
		t.Errorf("%d withheld and %d passed although they were behind, want some and none",
			b.router.streams.Withheld.Load(), b.router.streams.Regressed.Load())
	}
	wantSessionsReleased(t, b)
}

// A stream stays pinned to the leading origin for a while, including its segment requests.
func TestStreamGoesWhereItIsAhead(t *testing.T) {
	one, two := newLiveOrigin(t, 1000), newLiveOrigin(t, 500)
	fixNumbers(one, two)
	b := newLiveBalancer(t, one, two)
	dir := dirPreferring(t, b, 1)
	one.first.Store(400)
	if n := sequence(t, b, dir+"/index.m3u8"); n != 500 {
		t.Fatalf("sequence = %d, want 500", n)
	}
	one.first.Store(600) // viewers have not seen this position
	two.revive(b, 3)     // restarts with low sequence numbers
	if n := sequence(t, b, dir+"/index.m3u8"); n != 600 || b.router.streams.Withheld.Load() != 1 {
		t.Fatalf("sequence = %d, %d withheld, want 600, 1", n, b.router.streams.Withheld.Load())
	}
	asked := two.asked.Load()
	for range 10 {
		_, seg := fetchText(t, b, "GET", dir+"/seg601.ts")
		if n := sequence(t, b, dir+"/index.m3u8"); n != 600 || seg != "601" {
			t.Errorf("sequence %d, segment %q, want 600, 601", n, seg)
		}
	}
	if two.asked.Load() != asked {
		t.Errorf("the origin that is behind got %d requests", two.asked.Load()-asked)
	}
	one.kill()
	ageProgress(b, time.Hour)
	if n := sequence(t, b, dir+"/index.m3u8"); n != 3 {
		t.Errorf("the only one is at 3, got %d", n)
	}
}

// If no origin reaches the served position, the best playlist is served and eventually becomes the new position.
func TestPlaylistRestart(t *testing.T) {
	core, logged := observer.New(zap.WarnLevel)
	one, two, three := newLiveOrigin(t, 1000), newLiveOrigin(t, 500), newLiveOrigin(t, 502)
	fixNumbers(one, two, three)
	b := liveBalancer(t, balancerWithLog(t, zap.New(core), "-origin.health-interval=0", "-origin", one.URL,
		"-origin", two.URL,
		"-origin", three.URL), one, two, three)
	url := dirPreferring(t, b, 0) + "/index.m3u8?token="
	f := func(want, back uint64) {
		t.Helper()
		if n := sequence(t, b, url+fmt.Sprint(back)); n != want {
			t.Errorf("sequence = %d, want %d", n, want)
		}
		if n := b.router.streams.Regressed.Load(); n != back {
			t.Errorf("%d went back, want %d", n, back)
		}
	}
	f(1000, 0)
	one.kill()
	f(502, 1)
	ageProgress(b, -time.Hour) // keep entries from expiring
	asked := two.asked.Load() + three.asked.Load()
	f(502, 2) // served by the pinned origin, without another search
	f(502, 3)
	if n := two.asked.Load() + three.asked.Load() - asked; n != 2 {
		t.Errorf("%d requests for 2", n)
	}
	if n := logged.FilterMessageSnippet("moved backward").Len(); n != 1 {
		t.Errorf("%d lines in the log, want 1", n)
	}
	one.revive(b, 1001)
	ageProgress(b, time.Hour+2*time.Second) // the search cooldown expires
	f(1001, 3)
	one.kill()
	three.kill()
	ageProgress(b, 4*time.Minute) // more than three target durations
	f(500, 3)                     // the restart is now accepted
	two.first.Store(490)
	f(490, 4)
}

func TestPlaylistBreaksOff(t *testing.T) {
	one, two := newLiveOrigin(t, 10), newLiveOrigin(t, 10)
	one.hook = func(w http.ResponseWriter, _ *http.Request) bool {
		_, _ = io.WriteString(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n")
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
	b := newLiveBalancer(t, one, two)
	if n := sequence(t, b, dirPreferring(t, b, 0)+"/index.m3u8"); n != 10 {
		t.Errorf("sequence = %d, want 10", n)
	}
	if failed := failureCounts(b); failed[0] != 1 {
		t.Errorf("%v failed", failed)
	}
	wantSessionsReleased(t, b)
}

// Only media playlists that are the same for all viewers are compared.
func TestPlaylistsThatAreNotCompared(t *testing.T) {
	f := func(what, ask string, answer string, header ...string) {
		t.Helper()
		one, two := newLiveOrigin(t, 1000), newLiveOrigin(t, 1000)
		hook := func(first uint64) func(w http.ResponseWriter, r *http.Request) bool {
			return func(w http.ResponseWriter, _ *http.Request) bool {
				for i := 0; i < len(header); i += 2 {
					w.Header().Set(header[i], header[i+1])
				}
				_, _ = io.WriteString(w, strings.ReplaceAll(answer, "§", fmt.Sprint(first)))
				return true
			}
		}
		one.hook, two.hook = hook(1000), hook(500)
		b := newLiveBalancer(t, one, two)
		url := dirPreferring(t, b, 0) + ask
		_, _ = fetchText(t, b, "GET", url)
		one.hook = hook(400)
		if _, body := fetchText(t, b, "GET", url); body != strings.ReplaceAll(answer, "§", "400") {
			t.Errorf("%s: %.80q came, %d bytes", what, body, len(body))
		}
		if n := two.asked.Load(); n != 0 {
			t.Errorf("%s: another origin was tried", what)
		}
		if n := b.router.streams.Withheld.Load() + b.router.streams.Regressed.Load(); n != 0 {
			t.Errorf("%s: %d were compared", what, n)
		}
		wantSessionsReleased(t, b)
	}
	live := strings.Replace(livePlaylist(7, 3), ":7\n", ":§\n", 1)
	f("undecodable", "/index.m3u8", live, "Content-Encoding", "gzip")
	f("for one viewer", "/index.m3u8", live, "Cache-Control", "max-age=1, Private")
	f("for a cookie", "/index.m3u8", live, "Set-Cookie", "a=b")
	f("not called a playlist", "/seg1.ts", live)
	f("variants", "/index.m3u8", "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=§\nx.m3u8\n")
	f("radio", "/index.m3u", "#EXTM3U\n#EXTINF:-1,§\nhttp://radio.example/\n")
	f("not a number", "/index.m3u8", strings.Replace(live, ":§\n", ":x§\n", 1))
	f("something else", "/index.m3u8", "§ is not a playlist")
	f("short", "/index.m3u8", "§")
	f("empty", "/index.m3u8", "")
	f("long", "/index.m3u8", live+strings.Repeat("#§\n", manifest.MaxSize/3))
	f("ended", "/index.m3u8", live+"#EXT-X-ENDLIST\n")
}

// A body that is not a playlist is streamed without buffering.
func TestNoPlaylistIsWaitedFor(t *testing.T) {
	f := func(path, begin string, origins int) {
		t.Helper()
		more := make(chan struct{})
		var all []*liveOrigin
		for range origins {
			o := newLiveOrigin(t, 1)
			o.hook = func(w http.ResponseWriter, r *http.Request) bool {
				_, _ = io.WriteString(w, begin)
				_ = http.NewResponseController(w).Flush()
				select {
				case <-more:
				case <-r.Context().Done():
				}
				return true
			}
			all = append(all, o)
		}
		b := newLiveBalancer(t, all...)
		res, err := b.RoundTrip(newRequest(t, "GET", path, nil))
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		got := make([]byte, len(begin))
		if _, err := io.ReadFull(res.Body, got); err != nil || string(got) != begin {
			t.Errorf("%s: %q, %v", path, got, err)
		}
		close(more)
	}
	f("/live/index.m3u8", "this is an endless text", 2)
	f("/live/seg1.ts", "#EXTM3U it is not", 2)
	f("/live/index.m3u8", livePlaylist(1, 1), 1)
}

// A delta update is requested only from the origin that served the viewer's previous playlist.
func TestDeltaOfAnotherOrigin(t *testing.T) {
	one, two := newLiveOrigin(t, 10), newLiveOrigin(t, 10)
	b := newLiveBalancer(t, one, two)
	url := dirPreferring(t, b, 0) + "/index.m3u8?a=b&_HLS_msn=16&_HLS_skip=YES"
	f := func(o *liveOrigin, want string) {
		t.Helper()
		_ = sequence(t, b, url)
		if r := o.last.Load(); r == nil || r.URL.RawQuery != want {
			t.Errorf("requested with %v, want %q", r, want)
		}
	}
	f(one, "a=b&_HLS_msn=16&_HLS_skip=YES")
	f(one, "a=b&_HLS_msn=16&_HLS_skip=YES")
	one.kill()
	f(two, "a=b&_HLS_msn=16")
	f(two, "a=b&_HLS_msn=16&_HLS_skip=YES")
}

// A stale blocking reload is answered with the newest version, because a cached one cannot stand in for it.
func TestBlockingPlaylistThatIsBehind(t *testing.T) {
	one, two, three := newLiveOrigin(t, 10), newLiveOrigin(t, 5), newLiveOrigin(t, 5)
	b := newLiveBalancer(t, one, two, three)
	url := dirPreferring(t, b, 0) + "/index.m3u8"
	_ = sequence(t, b, url)
	one.first.Store(4)
	if n := sequence(t, b, url+"?_HLS_msn=16"); n != 5 || two.asked.Load() != 1 || three.asked.Load() != 1 {
		t.Errorf("sequence %d after %d and %d requests, want 5, 1, 1", n, two.asked.Load(), three.asked.Load())
	}
	if n := sequence(t, b, url); n != 5 || b.router.streams.Regressed.Load() != 2 {
		t.Errorf("sequence %d, %d went back, want 5, 2", n, b.router.streams.Regressed.Load())
	}
}
