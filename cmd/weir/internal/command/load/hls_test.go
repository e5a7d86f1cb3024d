package load

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

// A fakeSite is an HTTP origin without sockets, for tests in a synctest bubble.
type fakeSite struct {
	began    time.Time
	mu       sync.Mutex
	requests []string // time, URI and range of each request
	// respond returns a body, or a status line such as "404 Not Found". It may block.
	respond func(ctx context.Context, at time.Duration, path string) string
}

// RoundTrip implements http.RoundTripper.
func (s *fakeSite) RoundTrip(r *http.Request) (*http.Response, error) {
	at := time.Since(s.began)
	s.mu.Lock()
	s.requests = append(s.requests, strings.TrimSpace(fmt.Sprintf("%v%s %s", at, r.URL.RequestURI(),
		strings.TrimPrefix(r.Header.Get("Range"), "bytes="))))
	first := len(s.requests) == 1
	s.mu.Unlock()
	if c, err := r.Cookie("viewer"); !first && (err != nil || c.Value != "1") {
		return nil, errors.New("the request lacks the cookie")
	}
	body := s.respond(r.Context(), at, r.URL.Path)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	rec := httptest.NewRecorder()
	rec.Header().Set("Set-Cookie", "viewer=1; Path=/")
	var status int
	if n, _ := fmt.Sscanf(body, "%d ", &status); n == 1 {
		rec.WriteHeader(status)
	} else if r.Header.Get("Range") != "" {
		rec.WriteHeader(http.StatusPartialContent)
	}
	io.WriteString(rec, body) //nolint:errcheck // a recorder never fails
	res := rec.Result()
	res.Request = r
	return res, nil
}

// play runs one viewer for length of fake time, and returns its statistics.
func (s *fakeSite) play(t *testing.T, path string, length time.Duration) (stats clientStats, err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s.began, s.requests = time.Now(), nil
		c := parseOptions(t, "http://site.example"+path).newClient(0).(*httpClient)
		c.http.Transport = s
		ctx, cancel := context.WithTimeout(t.Context(), length)
		defer cancel()
		err = c.watch(ctx)
		stats = c.stats()
	})
	return stats, err
}

func (s *fakeSite) check(t testing.TB, want ...string) {
	t.Helper()
	if !slices.Equal(s.requests, want) {
		t.Errorf("requests:\n%s\nwant\n%s", strings.Join(s.requests, "\n"), strings.Join(want, "\n"))
	}
}

// sliding returns a live playlist of three 4 s segments. The last is number 9 at first; new ones appear at 5 s, 9 s, 13
// s and so on.
func sliding(at time.Duration) string {
	last := 9 + int((at-time.Second)/(4*time.Second))
	var b strings.Builder
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-MEDIA-SEQUENCE:%d\n", last-2)
	for i := last - 2; i <= last; i++ {
		fmt.Fprintf(&b, "#EXTINF:4,\n%d.ts\n", i)
	}
	return b.String()
}

// The player starts three target durations from the end. It reloads after one target duration, or half of one if
// nothing changed, and continues after a late segment.
func TestLoadPlaysLive(t *testing.T) {
	site := &fakeSite{respond: func(ctx context.Context, at time.Duration, path string) string {
		switch path {
		case "/live.m3u8":
			return sliding(at)
		case "/11.ts": // due at 16 s
			proxy.Sleep(ctx, 20*time.Second)
		}
		return "media"
	}}
	stats, err := site.play(t, "/live.m3u8?token=x", 33*time.Second)
	site.check(t, "0s/live.m3u8?token=x", "0s/7.ts", "0s/8.ts", "0s/9.ts",
		"4s/live.m3u8?token=x",
		"6s/live.m3u8?token=x", "6s/10.ts",
		"10s/live.m3u8?token=x", "10s/11.ts",
		"30s/live.m3u8?token=x", "30s/14.ts", "30s/15.ts", "30s/16.ts")
	if err != nil || stats.segments != 8 || stats.missed != 2 || stats.stalls != 1 ||
		stats.stallTime != 14*time.Second || stats.errors.total() != 0 || stats.requests != 13 {
		t.Errorf("%+v %v, want 8 segments, 2 missed, and one 14 s late", stats, err)
	}
}

// Each LL-HLS part is fetched after a blocking playlist request for it.
func TestLoadPlaysParts(t *testing.T) {
	const length = 500 * time.Millisecond // of a part; four make a segment
	list := func(parts int) string {
		var b strings.Builder
		fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES\n"+
			"#EXT-X-PART-INF:PART-TARGET=0.5\n#EXT-X-MAP:URI=\"i\"\n")
		for i := range parts {
			fmt.Fprintf(&b, "#EXT-X-PART:DURATION=0.5,URI=\"p%d\"\n", i)
			if i%4 == 3 {
				fmt.Fprintf(&b, "#EXTINF:2,\ns%d\n", i/4)
			}
		}
		return b.String()
	}
	site := &fakeSite{}
	site.respond = func(ctx context.Context, at time.Duration, path string) string {
		if path != "/live.m3u8" {
			return "media"
		}
		parts := 5 + int(at/length)
		if strings.Contains(site.requests[len(site.requests)-1], "_HLS_msn") {
			proxy.Sleep(ctx, length-at%length)
			parts++
		}
		return list(parts)
	}
	stats, err := site.play(t, "/live.m3u8?token=x", 1800*time.Millisecond)
	site.check(t, "0s/live.m3u8?token=x", "0s/i", "0s/p4",
		"0s/live.m3u8?token=x&_HLS_msn=1&_HLS_part=1", "500ms/p5",
		"500ms/live.m3u8?token=x&_HLS_msn=1&_HLS_part=2", "1s/p6",
		"1s/live.m3u8?token=x&_HLS_msn=1&_HLS_part=3", "1.5s/p7",
		"1.5s/live.m3u8?token=x&_HLS_msn=2&_HLS_part=0")
	if err != nil || stats.parts != 4 || stats.segments != 1 || stats.stalls != 0 || stats.missed != 0 ||
		slices.Max(stats.latencies) != 0 {
		t.Errorf("%+v %v, want 4 parts and a segment in time, and no request that took any", stats, err)
	}
}

func TestLoadPlaysAudioRendition(t *testing.T) {
	site := &fakeSite{respond: func(_ context.Context, _ time.Duration, path string) string {
		switch path {
		case "/movie.m3u8":
			return "#EXTM3U\n" +
				"#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"commentary\",URI=\"other.m3u8\"\n" +
				"#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"movie\",DEFAULT=YES,URI=\"sound.m3u8\"\n" +
				"#EXT-X-STREAM-INF:BANDWIDTH=1,AUDIO=\"a\"\npictures.m3u8\n"
		case "/pictures.m3u8":
			return "#EXTM3U\n#EXT-X-TARGETDURATION:9\n#EXTINF:9,\np\n#EXT-X-ENDLIST\n"
		case "/sound.m3u8":
			return "#EXTM3U\n#EXT-X-TARGETDURATION:5\n#EXTINF:5,\ns0\n#EXTINF:4,\ns1\n#EXT-X-ENDLIST\n"
		case "/s1":
			return "404 Not Found"
		}
		return "media"
	}}
	stats, err := site.play(t, "/movie.m3u8", 800*time.Millisecond)
	slices.Sort(site.requests) // video and audio requests are concurrent
	site.check(t, "0s/movie.m3u8", "0s/p", "0s/pictures.m3u8", "0s/s0", "0s/s1", "0s/sound.m3u8")
	if err != nil || stats.requests != 6 || stats.segments != 1 || len(stats.errors) != 1 {
		t.Errorf("%+v %v, want 6 requests, one video segment, and one error for the missing audio segment", stats, err)
	}
}

func TestLoadCountsFrozenPlaylistAsStall(t *testing.T) {
	site := &fakeSite{respond: func(_ context.Context, _ time.Duration, path string) string {
		if path == "/live.m3u8" {
			return sliding(0)
		}
		return "media"
	}}
	stats, err := site.play(t, "/live.m3u8", 20*time.Second)
	if err != nil || stats.segments != 3 || stats.stalls != 1 || stats.stallTime != 8*time.Second {
		t.Errorf("%+v %v, want 3 segments of 4 s, and 8 s of waiting", stats, err)
	}
}

// The player picks the highest bit rate, uses byte ranges, fetches each init segment once, buffers 30 s, and loops.
func TestLoadPlaysVOD(t *testing.T) {
	has := map[string]string{
		"/main.m3u8": "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nlow.m3u8\n#EXT-X-STREAM-INF:BANDWIDTH=9\n" +
			"high/list.m3u8\n" +
			"#EXT-X-I-FRAME-STREAM-INF:BANDWIDTH=10,URI=\"iframes.m3u8\"\n",
		"/high/list.m3u8": "#EXTM3U\n#EXT-X-TARGETDURATION:20\n#EXT-X-MAP:URI=\"i.mp4\",BYTERANGE=\"7@3\"\n" +
			"#EXTINF:20,\n#EXT-X-BYTERANGE:10@100\n/all.mp4\n#EXTINF:20,\n#EXT-X-BYTERANGE:20\n/all.mp4\n" +
			"#EXT-X-GAP\n#EXTINF:20,\ngap.mp4\n#EXT-X-MAP:URI=\"j.mp4\"\n#EXTINF:20,\nlast.mp4\n#EXT-X-ENDLIST\n",
	}
	site := &fakeSite{respond: func(_ context.Context, _ time.Duration, path string) string { return has[path] }}
	stats, err := site.play(t, "/main.m3u8", time.Minute+time.Second)
	site.check(t, "0s/main.m3u8", "0s/high/list.m3u8", "0s/high/i.mp4 3-9", "0s/all.mp4 100-109", "0s/all.mp4 110-129",
		"10s/high/j.mp4", "10s/high/last.mp4",
		"1m0s/high/list.m3u8", "1m0s/high/i.mp4 3-9", "1m0s/all.mp4 100-109", "1m0s/all.mp4 110-129")
	if err != nil || stats.segments != 5 || stats.stalls != 0 {
		t.Errorf("%+v %v, want 5 segments in time", stats, err)
	}
}

func TestLoadRetriesThenGivesUp(t *testing.T) {
	f := func(path, want string, failed int, seconds time.Duration, respond func(time.Duration, string) string) {
		t.Helper()
		site := &fakeSite{respond: func(_ context.Context, at time.Duration, path string) string {
			return respond(at, path)
		}}
		stats, err := site.play(t, path, time.Minute)
		if fmt.Sprint(err) != want || stats.errors.total() != failed {
			t.Errorf("%s: %v, %d failed: %v, want %s, %d failed", path, err, stats.errors.total(),
				stats.errors, want, failed)
		}
		if last := site.requests[len(site.requests)-1]; !strings.HasPrefix(last, fmt.Sprint(seconds*time.Second)+"/") {
			t.Errorf("%s: ended with %s, want after %d s", path, last, seconds)
		}
	}
	always := func(s string) func(time.Duration, string) string {
		return func(time.Duration, string) string { return s }
	}
	one := "#EXTM3U\n#EXT-X-TARGETDURATION:60\n#EXTINF:60,\n1.ts\n#EXT-X-ENDLIST\n"
	f("/none.m3u8", "404 Not Found", 1, 0, always("404 Not Found"))
	f("/a.m3u8", "not an HLS playlist", 1, 0, always("<html>"))
	f("/a.m3u8", "a playlist without segments", 1, 0, always("#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-ENDLIST\n"))
	f("/a.m3u8", "the playlist has an invalid or non-HTTP URI", 1, 0,
		always(strings.Replace(one, "1.ts", "ftp://x/1", 1)))
	f("/a.m3u8", "a multivariant playlist lists another", 4, 3,
		always("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\na.m3u8\n"))
	f("/a.m3u8", "segment: 503 Service Unavailable", 4, 3, func(_ time.Duration, path string) string {
		if path == "/a.m3u8" {
			return one
		}
		return "503 Service Unavailable"
	})
	f("/a.m3u8", "segment: 200 OK in response to a range request", 4, 3, func(_ time.Duration, path string) string {
		if path == "/a.m3u8" {
			return strings.Replace(one, "1.ts", "#EXT-X-BYTERANGE:4@4\n1.ts", 1)
		}
		return "200 all of it"
	})
	f("/a.m3u8", "<nil>", 3, 3, func(at time.Duration, path string) string {
		if path == "/a.m3u8" {
			return one
		}
		if at < 3*time.Second {
			return "502 Bad Gateway"
		}
		return "media"
	})
	f("/a.ts", "503 Service Unavailable", 4, 8, func(at time.Duration, _ string) string {
		if at < 5*time.Second {
			proxy.Sleep(context.Background(), 5*time.Second)
			return "media"
		}
		return "503 Service Unavailable"
	})
}

func TestLoadRefetchesFile(t *testing.T) {
	site := &fakeSite{respond: func(ctx context.Context, _ time.Duration, _ string) string {
		proxy.Sleep(ctx, time.Second)
		return "media"
	}}
	stats, err := site.play(t, "/a.ts", 3500*time.Millisecond)
	site.check(t, "0s/a.ts", "1s/a.ts", "2s/a.ts", "3s/a.ts")
	if err != nil || stats.requests != 3 || *quantilesOf(stats.latencies) != (quantiles{1000, 1000, 1000}) ||
		stats.milestones != [numMilestones]time.Duration{0, time.Second, time.Second} {
		t.Errorf("%+v %v, want 3 requests of 1 s", stats, err)
	}
}

// FuzzLoadHLS checks that any accepted playlist yields a valid start position, reload interval and segment list.
func FuzzLoadHLS(f *testing.F) {
	f.Add(sliding(0))
	f.Add("#EXTM3U\n#EXT-X-MAP:URI=\"i\",BYTERANGE=\"7\"\n#EXT-X-TARGETDURATION:99999999999\n" +
		"#EXT-X-MAP:URI=\"i\"\n#EXTINF:1e99,\n#EXT-X-BYTERANGE:1\na\n#EXT-X-MAP:URI=\"j\"\n#EXTINF:nan,\nb\n")
	f.Add("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nlow.m3u8\n")
	f.Fuzz(func(t *testing.T, body string) {
		base := parseOptions(t, "http://h/x").url
		list, variant, err := readHLS(nil, response{url: base, playlist: []byte(body)})
		switch {
		case err != nil:
		case (list == nil) == (variant == nil):
			t.Errorf("list %v, variant %v", list, variant)
		case list != nil:
			if d := list.reloadInterval(false); d < time.Second/2 || d > playlist.MaxDuration {
				t.Errorf("reload after %v", d)
			}
			if n := list.start() - list.first; n > uint64(len(list.segments)) {
				t.Errorf("start %d of %d", n, len(list.segments))
			}
			for n := list.first; n < list.end(); n++ {
				s, err := list.segment(n)
				if s.duration < 0 || s.duration > playlist.MaxDuration || (s.url == nil && err == nil) {
					t.Errorf("segment %+v", s)
				}
			}
		}
	})
}

func TestViewersShareLongPlaylist(t *testing.T) {
	options := parseOptions(t, "http://h/a.m3u8")
	text := []byte("#EXTM3U\n#EXT-X-TARGETDURATION:2\n" + strings.Repeat("#EXTINF:2,\n1.ts\n", 5000))
	allocations := testing.AllocsPerRun(3, func() {
		c := options.newClient(0).(*httpClient)
		list, _, err := readHLS(c.parser, response{url: options.url, playlist: text})
		if err != nil || list.end() != 5000 {
			t.Fatalf("%+v, %v", list, err)
		}
		if first, _ := options.parser.ReadHLS(text); &list.segments[0] != &first.Segments[0] {
			t.Error("the viewer has a list of its own")
		}
	})
	if allocations > 100 {
		t.Errorf("a viewer takes %.0f allocations", allocations)
	}
}

var _ http.RoundTripper = (*fakeSite)(nil)
