package origin

import (
	"context"
	"errors"
	"net"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/proxytest"
)

// candidateNames returns the sorted names of the candidates for q.
func candidateNames(t testing.TB, b *Balancer, q selectionCriteria) (all []string) {
	t.Helper()
	origins, err := b.table.candidates(q)
	if err != nil {
		return nil
	}
	for _, o := range origins {
		all = append(all, o.name)
	}
	slices.Sort(all)
	return all
}

func TestPools(t *testing.T) {
	b := balancer(t, "-origin", "rtsp://deep#path=/vod/deep,path=/vod", "-origin",
		"rtsp://vod#path=/vod/,path=/archive", "-origin", "rtsp://all",
		"-origin", "http://web#path=/web", "-origin", "https://both#path=/web,path=/vod")
	f := func(proto protocol, path string, want ...string) {
		t.Helper()
		if got := candidateNames(t, b, selectionCriteria{protocol: proto, path: path}); !slices.Equal(got, want) {
			t.Errorf("%q, %s: %q, want %q", proto, path, got, want)
		}
	}
	f(rtspProtocol, "/", "all:554")
	f(rtspProtocol, "/live", "all:554")
	f(rtspProtocol, "/vodka", "all:554")
	f(rtspProtocol, "/vod", "deep:554", "vod:554")
	f(rtspProtocol, "/vod/x", "deep:554", "vod:554")
	f(rtspProtocol, "/vod/deep", "deep:554")
	f(rtspProtocol, "/vod/deep/x", "deep:554")
	f(rtspProtocol, "/archive/x", "vod:554")
	f(rtspProtocol, "/web/x", "all:554")
	f(httpProtocol, "/web/x", "both:443", "web:80")
	f(httpProtocol, "/vod/x", "both:443")
	f(httpProtocol, "/vod/", "both:443")
	f(httpProtocol, "/")
	f(httpProtocol, "/live")

	b = balancer(t, "-origin", "rtsp://cams", "-origin", "rtmp://any", "-origin", "rtmps://live#path=/live")
	f(anyLive, "/a", "any:1935", "cams:554")
	f(anyLive, "/live/a", "live:443")
	f(rtspProtocol, "/live/a", "cams:554")
	f(rtmpProtocol, "/a", "any:1935")
	f(httpProtocol, "/a")
}

// A dead pool never falls back to another pool.
func TestPoolsNeverCross(t *testing.T) {
	b := balancer(t, "-origin", "rtsp://all", "-origin", "rtsp://vod1#path=/vod", "-origin", "rtsp://vod2#path=/vod")
	var mu sync.Mutex
	dialed := map[string]int{}
	b.Dial = func(_ context.Context, _, addr string) (net.Conn, error) {
		mu.Lock()
		defer mu.Unlock()
		dialed[addr]++
		return nil, errors.New("no route")
	}
	for range 5 {
		_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/vod/x"})
		wantRefusal(t, err, proxy.OriginDown, 5*time.Second)
	}
	_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/vod/x", Origin: "all"})
	wantRefusal(t, err, proxy.NoOrigin, 0)
	if dialed["all:554"] != 0 || dialed["vod1:554"] != 5 || dialed["vod2:554"] != 5 {
		t.Errorf("dialed %v, want each of the pool five times and no other", dialed)
	}
}

func TestNamedOrigin(t *testing.T) {
	b := balancer(t, "-origin", "http://Cdn.example/base", "-origin", "http://[::1]", "-origin", "http://other:8080")
	f := func(origin string, want ...string) {
		t.Helper()
		q := selectionCriteria{protocol: httpProtocol, path: "/", origin: origin}
		if got := candidateNames(t, b, q); !slices.Equal(got,
			want) {
			t.Errorf("origin %q: %q, want %q", origin, got, want)
		}
	}
	f("Cdn.example:80/base", "Cdn.example:80/base")
	f("cdn.example", "Cdn.example:80/base")
	f("CDN.EXAMPLE:80", "Cdn.example:80/base")
	f("cdn.example:8080")
	f("[::1]", "[::1]:80")
	f("[::1]:80", "[::1]:80")
	f("other")
	f("other:8080", "other:8080")
	f("nobody")
}

// Down origins are tried only if none is usable: at most two, least recently dialed first.
func TestLastResort(t *testing.T) {
	b := balancer(t, roundRobinFlag, "-origin", "rtsp://a", "-origin", "rtsp://b", "-origin", "rtsp://c",
		"-origin", "rtsp://d")
	b.table.setProbing(true)
	gone := errors.New("no route")
	take := func(i int) {
		b.recorder.recordDial(b.table.all()[i], gone, true)
		b.table.all()[i].lastDial = time.Unix(int64(i), 0)
	}
	take(1)
	take(0)
	take(2)
	if got := candidateNames(t, b, selectionCriteria{path: "/"}); !slices.Equal(got, []string{"d:554"}) {
		t.Errorf("one of four is up: candidates = %q", got)
	}
	take(3)
	if got := candidateNames(t, b, selectionCriteria{path: "/"}); !slices.Equal(got, []string{"a:554", "b:554"}) {
		t.Errorf("all are down: candidates = %q, want the two tried longest ago", got)
	}
	b.recorder.recordDial(b.table.all()[0], nil, true)
	if got := candidateNames(t, b, selectionCriteria{path: "/"}); !slices.Equal(got, []string{"a:554"}) ||
		status(b)[0].State != "up" {
		t.Errorf("a was there after all: candidates = %q", got)
	}
}

// Ejected origins are listed after the usable ones, because they still accept connections.
func TestEjectedComesLast(t *testing.T) {
	b := balancer(t, "-origin", "http://a", "-origin", "http://b")
	for range health.MaxFailures {
		b.recorder.recordFailure(b.table.all()[0], errors.New("reset"))
	}
	for range 20 {
		all, err := b.table.candidates(selectionCriteria{protocol: httpProtocol, path: "/"})
		if err != nil || len(all) != 2 || all[0].name != "b:80" {
			t.Fatalf("candidates = %v, %v, want b and then a", all, err)
		}
	}
}

func TestCap(t *testing.T) {
	addr, _ := proxytest.Listen(t, "127.0.0.1")
	other, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, roundRobinFlag, "-origin", "rtsp://"+addr+"#max=2", "-origin", "rtsp://"+other+"#max=1")
	var links []*proxy.Link
	for range 3 {
		links = append(links, dial(t, b, proxy.DialRequest{Path: "/"}))
	}
	if s := status(b); s[0].Sessions != 2 || s[1].Sessions != 1 {
		t.Errorf("%d and %d sessions, want 2 and 1", s[0].Sessions, s[1].Sessions)
	}
	_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/"})
	wantRefusal(t, err, proxy.Full, 5*time.Second)
	for _, l := range links {
		if l.Origin == addr {
			l.Close()
			break
		}
	}
	if got := dial(t, b, proxy.DialRequest{Path: "/"}).Origin; got != addr {
		t.Errorf("after one left %s, the next goes to %s", addr, got)
	}
}

// A fallback dial does not consume another caller's reservation.
func TestFallbackKeepsReservation(t *testing.T) {
	b := balancer(t, "-origin", "rtsp://127.0.0.1:1#max=2")
	all, err := b.table.candidates(selectionCriteria{path: "/"})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		if _, ok := all[0].tryAcquire(&selectionCriteria{}, false); ok != want {
			t.Errorf("two slots, one reserved: %v, want %v", ok, want)
		}
	}
	if _, ok := all[0].tryAcquire(&selectionCriteria{}, true); !ok {
		t.Error("the reservation is lost")
	}
}

// The session limit also applies to fallback dials after another origin has died.
func TestCapHoldsWhenAnotherDies(t *testing.T) {
	dead := proxytest.ClosedAddr(t)
	addr, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin", "rtsp://"+dead+"#weight=1000", "-origin", "rtsp://"+addr+"#max=5")
	var wg sync.WaitGroup
	var mu sync.Mutex
	got := 0
	for range 50 {
		wg.Go(func() {
			l, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/"})
			if err != nil {
				return
			}
			t.Cleanup(func() { l.Close() })
			mu.Lock()
			defer mu.Unlock()
			got++
		})
	}
	wg.Wait()
	if s := status(b)[1]; got != 5 || s.Sessions != 5 {
		t.Errorf("%d links, %d sessions, want the cap of 5", got, s.Sessions)
	}
}

func TestOverlapOfHTTPAndRTMPOrigins(t *testing.T) {
	b := balancer(t, "-origin", "rtmp://a#path=/live,path=/raw", "-origin", "http://a#path=/live,path=/raw/files")
	playlist := b.table.newSearch(b.table.pool(httpProtocol, "/live"),
		search.Resource{Kind: search.Manifest, Path: "/live/a.m3u8"})
	playlist.Note("a:80", search.Answer{Verdict: search.Served})
	playlist.Lists("/live/a-17.ts")
	f := func(stream, suffix string, want search.Overlap) {
		t.Helper()
		if got := b.OverlapOf(httptest.NewRequest("GET", stream+suffix, nil), stream); got != want {
			t.Errorf("%s%s: got %d, want %d", stream, suffix, got, want)
		}
	}
	f("/raw/a", ".ts", search.NoOverlap)
	f("/live/cam2", ".ts", search.FileOrStream)
	f("/live/a-3", ".ts", search.OnlyFile)
	f("/raw/files/a", ".flv", search.OnlyFile)
	f("/raw/files/a", "/index.m3u8", search.FileOrStream)
}
