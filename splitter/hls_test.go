package splitter_test

import (
	"bytes"
	"context"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// playlistURIs returns the URI lines of an HLS playlist.
func playlistURIs(text string) (names []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			names = append(names, line)
		}
	}
	return names
}

// Playlists, manifests and segments have the right status and cache headers, also on the fast path. A player costs one
// pull and counts as one viewer, however many requests it makes.
func TestHLSAndDASHResponses(t *testing.T) {
	t.Parallel()
	gate := &proxytest.FakeAdmitter{}
	o := edgeOptions()
	o.SetProtocolFlags("-splitter.hls-window=1h") // no segment expires during the test
	e, url, origin := startHTTPEdge(t, o, &fileMode{}, gate)
	base := url + clockPath + "/"
	index := readBody(t, get(t, base+"index.m3u8"))
	if !strings.Contains(index, `CODECS="avc1.`) || !strings.Contains(index, "RESOLUTION=640x360,FRAME-RATE=25.000") {
		t.Errorf("the multivariant playlist lacks stream attributes:\n%s", index)
	}
	list := readBody(t, get(t, base+playlistURIs(index)[0]))
	for _, name := range playlistURIs(list) {
		res := get(t, base+name)
		if got := readBody(t, res); res.StatusCode != 200 || !strings.Contains(got[:8], "moof") ||
			!strings.Contains(res.Header.Get("Cache-Control"), "max-age=12") {
			t.Errorf("%s: %s, %.8q, %s", name, res.Status, got, res.Header)
		}
	}
	for range 10 {
		readBody(t, get(t, base+playlistURIs(index)[0]+"?_HLS_msn="+between(list, "MEDIA-SEQUENCE:", "\n")))
	}
	if n := e.feedStatus(clockPath).Watching; n != 1 {
		t.Errorf("one player counts as %d viewers", n)
	}
	if c := origin.Counts(); c.Pulls != 1 {
		t.Errorf("%d pulls, want 1", c.Pulls)
	}
	f := func(path string, status int) {
		t.Helper()
		if res := get(t, base+path); res.StatusCode != status || res.Header.Get("Access-Control-Allow-Origin") != "*" {
			t.Errorf("%s: %s, %v, want %d", path, res.Status, res.Header, status)
		}
	}
	f("weir_low.m3u8?_HLS_part=1", http.StatusBadRequest)
	f("weir_low.m3u8?_HLS_msn=99999999999", http.StatusBadRequest)
	f("weir_x_seg1.m4s", http.StatusNotFound)
	res := get(t, base+"manifest.mpd")
	if got := readBody(t, res); res.Header.Get("Content-Type") != "application/dash+xml" ||
		res.Header.Get("Cache-Control") != "max-age=0, s-maxage=1" || !strings.Contains(got, `width="640"`) {
		t.Errorf("%s\n%s", res.Header, got)
	} else {
		template := strings.Replace(between(got, `media="`, `"`), "$Time$", between(got, `<S t="`, `"`), 1)
		if res := get(t, base+template); res.StatusCode != 200 ||
			!strings.Contains(res.Header.Get("Cache-Control"), "max-age=12") {
			t.Errorf("%s: %s, %s", template, res.Status, res.Header)
		}
	}
	if n := e.feedStatus(clockPath).Watching; n != 1 {
		t.Errorf("one HLS and DASH player counts as %d viewers", n)
	}
	seg := playlistURIs(list)[0]
	hit := e.Hit(&proxy.FastRequest{
		Path: clockPath + "/" + seg, Viewer: &proxy.Viewer{
			Path: clockPath + "/" + seg, Addr: netip.MustParseAddrPort("127.0.0.1:9"), UserAgent: "Go-http-client/1.1",
		},
	})
	if hit != nil {
		hit.Wait(t.Context())
	}
	if hit == nil ||
		!strings.Contains(string(hit.Header), "Content-Length: "+strconv.Itoa(len(bytes.Join(hit.Body, nil)))+"\r\n") {
		t.Fatalf("%s: no valid fast path response: %v", seg, hit)
	}
	if _, err := http.ParseTime(between(string(hit.Header), "\r\nDate: ", "\r")); err != nil {
		t.Errorf("a downstream cache cannot tell the age of %s: %v", seg, err)
	}
	hit.Done(1000)
	proxytest.WaitFor(t, "all slots are released", func() bool { c := gate.Count(); return c.Admits == c.Closes })
}

// Playlists are compressed for players that accept gzip, on the fast path as on the regular one. Media never is.
func TestPlaylistsAreGzipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := edgeOptions()
		o.SetProtocolFlags("-splitter.hls-window=1h") // no segment expires during the test
		e := startPipeEdge(t, o, newPipeCamera(t))
		segment := playlistURIs(readBody(t, e.get(t, clockPath+"/weir_plain.m3u8")))[0]
		for _, name := range []string{"index.m3u8", "plain.m3u8", "weir_low.m3u8", "weir_plain.m3u8", segment} {
			path, isPlaylist := clockPath+"/"+name, name != segment
			res := e.get(t, path) // net/http asks for gzip, and decompresses
			if res.Uncompressed != isPlaylist || (res.Header.Get("Vary") == "Accept-Encoding") != isPlaylist ||
				strings.HasPrefix(readBody(t, res), "#EXTM3U") != isPlaylist {
				t.Errorf("%s: compressed %v, %v", name, res.Uncompressed, res.Header)
			}
			if !strings.HasPrefix(name, "weir_") {
				continue // entry points do not take the fast path
			}
			for _, accept := range []string{"", "gzip"} {
				hit := e.Hit(&proxy.FastRequest{Path: path, AcceptEncoding: accept, Viewer: &proxy.Viewer{
					Path: path, Addr: netip.MustParseAddrPort("192.0.2.7:9"), UserAgent: "Go-http-client/1.1",
				}})
				if hit == nil {
					t.Fatalf("%s missed the fast path", name)
				}
				hit.Wait(t.Context())
				header, body, gzipped := string(hit.Header), bytes.Join(hit.Body, nil), isPlaylist && accept != ""
				if strings.Contains(header, "\r\nVary: Accept-Encoding\r\n") != isPlaylist ||
					strings.Contains(header, "\r\nContent-Encoding: gzip\r\n") != gzipped ||
					between(header, "Content-Length: ", "\r") != strconv.Itoa(len(body)) || (body[0] == 0x1f) != gzipped {
					t.Errorf("%s, accepting %q:\n%s%.10q", name, accept, header, body)
				}
				hit.Done(0)
			}
		}
	})
}

func between(s, from, to string) string {
	_, s, _ = strings.Cut(s, from)
	s, _, _ = strings.Cut(s, to)
	return s
}

// An HTTP origin's playlist or manifest takes precedence over the generated one. Once it has been served, it also does
// when the origin is slow, so that a player never switches between the two.
func TestOriginPlaylistTakesPrecedence(t *testing.T) {
	t.Parallel()
	next := &fileMode{content: map[string]string{
		clockPath + "/index.m3u8": "#EXTM3U of the origin", clockPath + "/manifest.mpd": "the origin's",
	}}
	_, url, _ := startHTTPEdge(t, edgeOptions(), next, proxy.Open)
	get(t, url+clockPath+"/live.mp4") // starts the feed
	if got := readBody(t, get(t, url+clockPath+"/manifest.mpd")); got != "the origin's" {
		t.Errorf("got %q, want the origin's manifest", got)
	}
	for range 2 {
		if got := readBody(t, get(t, url+clockPath+"/index.m3u8")); got != "#EXTM3U of the origin" {
			t.Errorf("got %q, want the origin's playlist", got)
		}
		next.delay = 500 * time.Millisecond
	}
	if got := readBody(t, get(t, url+clockPath+"/index.m3u8?_HLS_msn=7")); got != "#EXTM3U of the origin" {
		t.Errorf("blocking reload: got %q, want the origin's playlist", got)
	}
}

func TestShortURLWaitsForAFeedThatIsOpening(t *testing.T) {
	for path, want := range map[string]int{clockPath: http.StatusFound, "/missing": http.StatusNotFound} {
		synctest.Test(t, func(t *testing.T) {
			camera := newPipeCamera(t)
			dial := camera.DialFunc
			camera.DialFunc = func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
				<-time.After(time.Second)
				if w.Path != clockPath {
					return nil, &proxy.Refusal{Reason: proxy.NotFound}
				}
				return dial(ctx, w)
			}
			e := startPipeEdge(t, edgeOptions(), camera)
			e.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
			var wg sync.WaitGroup
			for range 2 {
				wg.Go(func() {
					res, err := e.client.Get("http://edge" + path + ".m3u8")
					proxytest.Must(t, err)
					res.Body.Close()
					if res.StatusCode != want {
						t.Errorf("%s: got %s, want %d", path, res.Status, want)
					}
				})
				synctest.Wait()
			}
			wg.Wait()
		})
	}
}

func TestHLSHitAllocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := startPipeEdge(t, edgeOptions(), newPipeCamera(t))
		segment := clockPath + "/" + playlistURIs(readBody(t, e.get(t, clockPath+"/weir_plain.m3u8")))[0]
		synctest.Wait() // the clock stands still, so the pull allocates nothing
		req := &proxy.FastRequest{Path: segment, Viewer: &proxy.Viewer{
			Path: segment, Addr: netip.MustParseAddrPort("192.0.2.7:9"), UserAgent: "Go-http-client/1.1",
		}}
		n := testing.AllocsPerRun(1000, func() {
			h := e.Hit(req)
			if h == nil {
				t.Fatal("the request missed the fast path")
			}
			h.Wait(t.Context())
			h.Done(0)
		})
		if n > 10 { // 9 without the race detector
			t.Errorf("%v allocations per segment, want at most 10", n)
		}
	})
}
