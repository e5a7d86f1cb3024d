package origin

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/manifest"
)

// A packager is an origin of a live stream with 2 s segments, which all have its name as their content.
type packager struct {
	name     string
	began    time.Time
	frozenAt atomic.Int64 // number of its last segment; 0 while it runs
	lag      atomic.Int64 // segments
	transfer atomic.Int64 // nanoseconds between the header of a segment and its body
}

func (p *packager) newest() int64 {
	if n := p.frozenAt.Load(); n > 0 {
		return n
	}
	return 100 + int64(time.Since(p.began)/(2*time.Second)) - p.lag.Load()
}

func (p *packager) respond(w io.Writer, r *http.Request) {
	header, body, n := "", p.name, p.newest()
	switch {
	case strings.HasSuffix(r.URL.Path, ".m3u8"):
		body = fmt.Sprintf("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n"+
			"#EXTINF:2,by %s at %d\nv-%d.ts\n", n, p.name, n, n)
	case strings.HasSuffix(r.URL.Path, ".mpd"):
		body = fmt.Sprintf(`<MPD type="dynamic" id="by %s at %d"><Period><SegmentTemplate><SegmentTimeline>`+
			`<S t="%d" d="2"/></SegmentTimeline></SegmentTemplate></Period></MPD>`, p.name, n, 2*n)
	}
	if body != p.name && strings.Contains(r.URL.Path, "gzip") {
		var b bytes.Buffer
		z := gzip.NewWriter(&b)
		io.WriteString(z, body)
		z.Close()
		header, body = "Content-Encoding: gzip\r\n", b.String()
	}
	if strings.Contains(r.URL.Path, "cookie") {
		header = "Set-Cookie: lb=1\r\n"
	}
	fmt.Fprintf(w, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n%s\r\n", len(body), header)
	if body == p.name {
		time.Sleep(time.Duration(p.transfer.Load()))
	}
	io.WriteString(w, body)
}

// withPackagers runs f on simulated time with a balancer for the packagers a, b and c, or the first n of them.
func withPackagers(t *testing.T, n int, f func(t *testing.T, b *Balancer, origins map[string]*packager)) {
	synctest.Test(t, func(t *testing.T) {
		origins, args := map[string]*packager{}, []string{"-origin.health-interval=0"}
		for _, name := range []string{"a", "b", "c"}[:n] {
			origins[name], args = &packager{name: name, began: time.Now()}, append(args, "-origin", "http://"+name)
		}
		b := balancer(t, args...)
		b.Dial = func(_ context.Context, _, addr string) (net.Conn, error) {
			near, far := net.Pipe()
			go func() {
				defer far.Close()
				if r, err := http.ReadRequest(bufio.NewReader(far)); err == nil {
					origins[addr[:1]].respond(far, r)
				}
			}()
			return near, nil
		}
		f(t, b, origins)
		time.Sleep(time.Minute) // for canceled transfers
	})
}

var signature = regexp.MustCompile(`by (\w) at (\d+)`)

// reload requests a manifest and its last segment for the viewer with the given number. It returns the origin of the
// manifest, and the number of that segment.
func reload(t *testing.T, b *Balancer, viewer int, url string) (origin string, n int) {
	t.Helper()
	get := func(url string) string {
		addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(viewer)}), 1)
		req := newRequest(t, "GET", url, nil).WithContext(proxy.WithViewer(t.Context(), &proxy.Viewer{Addr: addr}))
		res, err := b.RoundTrip(req)
		if err != nil {
			t.Errorf("%s: %v", url, err)
			return "by x at 0"
		}
		defer res.Body.Close()
		data, _ := io.ReadAll(res.Body)
		text, _ := manifest.Decode(data, res.Header.Get("Content-Encoding"))
		return string(text)
	}
	found := signature.FindStringSubmatch(get(url))
	n, _ = strconv.Atoi(found[2])
	if from := get(fmt.Sprintf("/live/v-%d.ts", n)); from != found[1] {
		return found[1] + ", then " + from, n
	}
	return found[1], n
}

var manifestNames = []string{"index.m3u8", "gzip.m3u8", "cookie.m3u8", "index.mpd", "gzip.mpd", "cookie.mpd"}

func TestViewersAreSpreadAndStay(t *testing.T) {
	for _, name := range manifestNames {
		withPackagers(t, 3, func(t *testing.T, b *Balancer, origins map[string]*packager) {
			var mu sync.Mutex
			var wg sync.WaitGroup
			viewers := map[string]int{}
			origins["a"].transfer.Store(int64(1900 * time.Millisecond)) // far beyond the load bound
			origins["b"].lag.Store(2)
			for viewer := range 90 {
				wg.Go(func() {
					time.Sleep(time.Duration(viewer) * 20 * time.Millisecond)
					first, _ := reload(t, b, viewer, "/live/"+name)
					for range 5 {
						if origin, _ := reload(t, b, viewer, "/live/"+name); origin != first {
							t.Errorf("%s: a viewer of %s was served by %s", name, first, origin)
						}
					}
					mu.Lock()
					defer mu.Unlock()
					viewers[first]++
				})
			}
			wg.Wait()
			if len(viewers) != 3 || min(viewers["a"], viewers["b"], viewers["c"]) < 5 {
				t.Errorf("%s: the origins have the viewers %v", name, viewers)
			}
		})
	}
}

// watch reloads a manifest every 2 s for the given time, and returns the origins that have served it in turn.
func watch(t *testing.T, b *Balancer, url string, d time.Duration) (origins []string) {
	t.Helper()
	for began, last := time.Now(), 0; time.Since(began) < d; {
		next := time.After(2 * time.Second)
		origin, n := reload(t, b, 1, url)
		if n < last {
			t.Errorf("%s went back from %d to %d", url, last, n)
		}
		if last = n; len(origins) == 0 || origins[len(origins)-1] != origin[:1] {
			origins = append(origins, origin[:1])
		}
		<-next
	}
	return origins
}

func TestStalledOrSlowStreamFailsOver(t *testing.T) {
	faults := map[string]func(used *packager){
		"frozen": func(used *packager) { used.frozenAt.Store(used.newest()) },
		"slow":   func(used *packager) { used.transfer.Store(int64(3 * time.Second)) },
	}
	for _, name := range manifestNames {
		for fault, inject := range faults {
			withPackagers(t, 2, func(t *testing.T, b *Balancer, origins map[string]*packager) {
				used := watch(t, b, "/live/"+name, 10*time.Second)[0]
				other := map[string]string{"a": "b", "b": "a"}[used]
				inject(origins[used])
				if got := watch(t, b, "/live/"+name, 16*time.Second); len(got) != 2 || got[1] != other {
					t.Errorf("%s, %s at %s: served by %v", name, fault, used, got)
				}
				if got := watch(t, b, "/live/"+name, 10*time.Minute); len(got) != 1 || got[0] != other {
					t.Errorf("%s, %s at %s: later served by %v", name, fault, used, got)
				}
			})
		}
	}
}

// If the edge's own link is the bottleneck, a viewer tries the other origin once.
func TestViewerStaysAmongSlowOrigins(t *testing.T) {
	withPackagers(t, 2, func(t *testing.T, b *Balancer, origins map[string]*packager) {
		for _, p := range origins {
			p.transfer.Store(int64(3 * time.Second))
		}
		if got := watch(t, b, "/live/index.m3u8", 4*time.Minute); len(got) != 2 {
			t.Errorf("served by %v", got)
		}
	})
}

func TestManifestOfAnyFormatDoesNotStepBack(t *testing.T) {
	for _, name := range []string{"index.m3u8", "gzip.m3u8", "index.mpd", "gzip.mpd"} {
		withPackagers(t, 2, func(t *testing.T, b *Balancer, origins map[string]*packager) {
			_, before := reload(t, b, 1, "/live/"+name)
			for _, p := range origins {
				p.lag.Store(2)
			}
			if _, n := reload(t, b, 1, "/live/"+name); n != before {
				t.Errorf("%s went from %d to %d", name, before, n)
			}
		})
	}
}

// Whatever the origins answer, and whichever policies apply, one request costs at most six more than there are origins.
func TestAttemptsAreLimited(t *testing.T) {
	answers := []string{"404 Not Found", "500 Bad", "503 Full", hangUp, "302 Found\r\nLocation: http://o1/live/seg7.ts",
		"302 Found\r\nLocation: http://o0/live/seg7.ts"}
	for _, n := range []int{2, 4, 16} {
		for shift := range answers {
			synctest.Test(t, func(t *testing.T) {
				args := []string{"-origin.health-interval=0"}
				for i := range n {
					args = append(args, "-origin", fmt.Sprint("http://o", i))
				}
				b, asked := balancer(t, args...), new(atomic.Int32)
				servePipes(b, func(addr string, r *http.Request) (string, time.Duration) {
					if strings.HasSuffix(r.URL.Path, ".m3u8") {
						return livePlaylist(7, 3), 0
					}
					asked.Add(1)
					i, _ := strconv.Atoi(addr[1:strings.IndexByte(addr, ':')])
					return answers[(i+shift)%len(answers)], time.Duration(i%3) * time.Second
				})
				fetchText(t, b, "GET", "/live/index.m3u8")
				if res, err := b.RoundTrip(newRequest(t, "GET", "/live/seg7.ts", nil)); err == nil {
					res.Body.Close()
				}
				if got := int(asked.Load()); got > n+search.ExtraAttempts {
					t.Errorf("%d requests to %d origins", got, n)
				}
				closeIdle(b)
			})
		}
	}
}

// The last attempt of a budget is waited for if it is slow, and fails at once if it fails.
func TestLastAttempt(t *testing.T) {
	for answer, isServed := range map[string]bool{"media": true, hangUp: false} {
		for _, delay := range []time.Duration{0, 5 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				b, dir := hedgingBalancer(t, func(string, *http.Request) (string, time.Duration) {
					return answer, delay
				})
				attempts, began := new(search.Attempts), time.Now()
				for attempts.SetOrigins(2); attempts.Left() > 1; {
					attempts.Spend()
				}
				req := newRequest(t, "GET", dir+"/7.ts", nil)
				res, err := b.Fetch(req, proxy.FetchOptions{Attempts: attempts})
				if err == nil {
					res.Body.Close()
				}
				if (err == nil) != isServed || time.Since(began) != delay {
					t.Errorf("%q after %v: error %v after %v", answer, delay, err, time.Since(began))
				}
				closeIdle(b)
			})
		}
	}
}

func TestRenditionsComeFromOneOrigin(t *testing.T) {
	withPackagers(t, 3, func(t *testing.T, b *Balancer, _ map[string]*packager) {
		const variant = "\n#EXT-X-STREAM-INF:BANDWIDTH=1\n"
		b.uplink.Streams.Add("/live/index.m3u8", []byte("#EXTM3U"+variant+"video/index.m3u8"+variant+"audio/index.m3u8"))
		for viewer := range 10 {
			first, _ := reload(t, b, viewer, "/live/index.m3u8")
			for _, url := range []string{"/live/video/index.m3u8", "/live/audio/index.m3u8"} {
				if origin, _ := reload(t, b, viewer, url); origin != first {
					t.Errorf("a viewer of %s got %s from %s", first, url, origin)
				}
			}
		}
	})
}

// After a failover, the cache only revalidates the playlist of an origin that was frozen all along.
func TestFailoverToAFrozenOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b")
		defer closeIdle(b)
		url, began := dirPreferring(t, b, 0)+"/index.m3u8", time.Now()
		servePipes(b, func(addr string, r *http.Request) (string, time.Duration) {
			switch {
			case addr == "a:80" && time.Since(began) == 0:
				return hangUp, 0
			case addr == "a:80":
				return livePlaylist(20, 3), 0
			case r.Header["If-None-Match"] != nil:
				return "304 Not Modified", 0
			}
			return livePlaylist(7, 3), 0
		})
		fetchText(t, b, "GET", url)
		time.Sleep(4 * time.Minute)
		if code, text := fetchText(t, b, "GET", url, "If-None-Match", `"b"`); text != livePlaylist(20, 3) {
			t.Errorf("got %d %q", code, text)
		}
	})
}

func TestRestartedPackagerYieldsToItsReplica(t *testing.T) {
	for _, url := range []string{"/live/index.m3u8", "/live/index.mpd"} {
		for _, replica := range []string{"continues", "has lower numbers", "freezes"} {
			withPackagers(t, 2, func(t *testing.T, b *Balancer, origins map[string]*packager) {
				used, last := reload(t, b, 1, url)
				other, want := map[string]string{"a": "b", "b": "a"}[used], used
				origins[used].lag.Store(100)
				switch replica {
				case "continues":
					want = other
				case "has lower numbers":
					origins[other].lag.Store(50)
				case "freezes":
					origins[other].frozenAt.Store(int64(last))
				}
				time.Sleep(7 * time.Second)
				if got := watch(t, b, url, 10*time.Second); len(got) != 1 || got[0] != want {
					t.Errorf("%s, the replica %s: served by %v, want %s", url, replica, got, want)
				}
				if n := status(b)[other[0]-'a'].Dials; want == used && n != 1 {
					t.Errorf("%s, the replica %s: it was asked %d times, want once", url, replica, n)
				}
			})
		}
	}
}

// If the encoder of both origins restarts, the search finds a new playlist, which is renumbered as after a move.
func TestRestartOfAllPackagersKeepsNumbers(t *testing.T) {
	withPackagers(t, 2, func(t *testing.T, b *Balancer, origins map[string]*packager) {
		last := sequence(t, b, "/live/index.m3u8")
		origins["a"].lag.Store(102)
		origins["b"].lag.Store(102)
		time.Sleep(7 * time.Second)
		for i := range uint64(10) {
			if got, want := sequence(t, b, "/live/index.m3u8"), last+1+i; got != want {
				t.Errorf("the sequence number is %d, want %d", got, want)
			}
			time.Sleep(2 * time.Second)
		}
	})
}
