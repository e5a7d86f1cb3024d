//go:build e2e

package tools

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/format/playlist"
	"weir/proxy/proxytest"
)

// A fakeEdge serves fixed bodies, and reports a hit in Cache-Status from the second request on.
type fakeEdge struct {
	*httptest.Server
	bodies           map[string]string // by request URI
	omitsCacheStatus bool

	mu       sync.Mutex
	stored   map[string]bool
	requests []string // host and request URI, in order
}

func newFakeEdge(t testing.TB, has map[string]string) *fakeEdge {
	e := &fakeEdge{bodies: has, stored: map[string]bool{}}
	e.Server = httptest.NewServer(e)
	t.Cleanup(e.Close)
	return e
}

func (e *fakeEdge) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	defer e.mu.Unlock()
	at := r.URL.RequestURI()
	e.requests = append(e.requests, r.Host+at)
	body, ok := e.bodies[at]
	if !ok {
		http.NotFound(w, r)
		return
	}
	state := "fwd=uri-miss; fwd-status=200; stored"
	if strings.HasPrefix(at, "/private/") {
		state = "fwd=uri-miss; fwd-status=200"
	} else if e.stored[at] {
		state = "hit; ttl=60"
	}
	e.stored[at] = true
	if !e.omitsCacheStatus {
		w.Header().Set("Cache-Status", "origin-shield; hit, weir-x; "+state)
	}
	io.WriteString(w, body) //nolint:errcheck // the command sees the failure
}

// runWarm runs weir warm, and returns its output without the elapsed time.
func runWarm(t testing.TB, stdin string, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	var out, errs bytes.Buffer
	err = warm(t.Context(), cli.CommandInvocation{Args: args, Stdout: &out, Stderr: &errs}, strings.NewReader(stdin))
	stdout, _, _ = strings.Cut(out.String(), " in ")
	return stdout, errs.String(), err
}

// check compares the requests with want, in any order. The edge's own host name is omitted.
func (e *fakeEdge) check(t testing.TB, want ...string) {
	t.Helper()
	got := []string{}
	for _, a := range e.requests {
		got = append(got, strings.TrimPrefix(a, e.Listener.Addr().String()))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("requests at the edge: %q, want %q", got, want)
	}
}

// URLs come from arguments, files and standard input, and keep their Host header.
func TestWarm(t *testing.T) {
	e := newFakeEdge(t, map[string]string{
		"/a.ts": "12345", "/b.ts?x=1": "123", "/c%20d": "1", "/e": "", "/private/f": "12",
	})
	list := filepath.Join(t.TempDir(), "list")
	proxytest.Must(t, os.WriteFile(list, []byte("# a comment\n\n https://cdn.example/b.ts?x=1 \r\n/c%20d\n"), 0o600))
	out, _, err := runWarm(t, "/a.ts\nprivate/f", "-edge", e.URL, "-parallel", "1", "/a.ts", "@"+list, "-", "/e#top")
	if want := "6 URLs: 4 stored, 1 already cached, 1 not cacheable, 0 failed; 0.0 MB"; err != nil || out != want {
		t.Errorf("%q %v, want %q", out, err, want)
	}
	e.check(t, "/a.ts", "/a.ts", "/private/f", "cdn.example/b.ts?x=1", "/c%20d", "/e")
}

func TestWarmReadsListEncodings(t *testing.T) {
	for as, text := range proxytest.TextEncodings("/vod/café.mp4\n# later\n/vod/b.mp4\n") {
		e := newFakeEdge(t, map[string]string{"/vod/caf%C3%A9.mp4": "a", "/vod/b.mp4": "b"})
		list := filepath.Join(t.TempDir(), "list")
		proxytest.Must(t, os.WriteFile(list, text, 0o600))
		if out, _, err := runWarm(t, "", "-edge", e.URL, "@"+list); err != nil ||
			!strings.HasPrefix(out, "2 URLs: 2 stored") {
			t.Errorf("%s: %q, %v", as, out, err)
		}
	}
}

// -follow goes from a multivariant playlist to each segment of each rendition once, but not to other hosts.
func TestWarmFollows(t *testing.T) {
	t.Parallel()
	var long strings.Builder
	var segments []string
	for i := range 1100 { // more than the parser preallocates
		fmt.Fprintf(&long, "#EXTINF:4,\nlong/%d.ts\n", i)
		segments = append(segments, fmt.Sprintf("cdn.example/vod/long/%d.ts", i))
	}
	has := map[string]string{
		"/vod/main.m3u8": "#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"en\",URI=\"audio.m3u8\"\n" +
			"#EXT-X-STREAM-INF:BANDWIDTH=1,AUDIO=\"a\"\nlow.m3u8?s=1\n#EXT-X-STREAM-INF:BANDWIDTH=2,AUDIO=\"a\"\n" +
			"high/index.m3u8\n" +
			"#EXT-X-STREAM-INF:BANDWIDTH=2\nmain.m3u8\n" +
			"#EXT-X-I-FRAME-STREAM-INF:BANDWIDTH=1,URI=\"iframes.m3u8\"\n",
		"/vod/low.m3u8?s=1": "#EXTM3U\n#EXT-X-TARGETDURATION:4\n" + long.String() + "#EXT-X-ENDLIST\n",
		"/vod/high/index.m3u8": "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-MAP:URI=\"init.mp4\"\n#EXTINF:4,\n" +
			"#EXT-X-BYTERANGE:10@0\nall.mp4\n" +
			"#EXTINF:4,\n#EXT-X-BYTERANGE:10@10\nall.mp4\n#EXTINF:4,\nhttp://ads.example/ad.mp4\n#EXTINF:4,\n" +
			"nested.m3u8\n",
		"/vod/audio.m3u8": "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-MAP:URI=\"a0.mp4\"\n#EXTINF:4,\n" +
			"https://CDN.example/vod/a1.mp4\n#EXT-X-MAP:URI=\"a2.mp4\"\n#EXTINF:4,\n/vod/a3.mp4\n",
		"/vod/high/nested.m3u8": "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:4,\nnever.ts\n",
	}
	want := []string{"/vod/main.m3u8", "/vod/main.m3u8", "/vod/low.m3u8?s=1", "/vod/high/index.m3u8", "/vod/audio.m3u8",
		"/vod/high/init.mp4", "/vod/high/all.mp4", "/vod/high/nested.m3u8",
		"/vod/a0.mp4", "/vod/a2.mp4", "/vod/a3.mp4"}
	for i, u := range want {
		if _, ok := has[u]; !ok {
			has[u] = "media"
		}
		want[i] = "cdn.example" + u
	}
	for _, s := range segments {
		has[strings.TrimPrefix(s, "cdn.example")] = "media"
	}
	has["/vod/a1.mp4"] = "media"
	e := newFakeEdge(t, has)
	out, _, err := runWarm(t, "", "-edge", e.URL, "-follow", "http://cdn.example/vod/main.m3u8")
	// The only failure is the playlist that lists itself.
	if !strings.HasPrefix(out, "1112 URLs: ") || !strings.Contains(out, " 1 failed") ||
		!strings.Contains(fmt.Sprint(err), "lists another") {
		t.Errorf("%q %v", out, err)
	}
	e.check(t, append(append(want, segments...), "CDN.example/vod/a1.mp4")...)
}

// Playlists are followed only with -follow.
func TestWarmDoesNotFollow(t *testing.T) {
	e := newFakeEdge(t, map[string]string{"/a.m3u8": "#EXTM3U\n#EXTINF:4,\na.ts\n"})
	if out, _, err := runWarm(t, "", "-edge", e.URL, "/a.m3u8"); err != nil ||
		!strings.HasPrefix(out, "1 URL: 1 stored") {
		t.Errorf("%q %v", out, err)
	}
}

func TestWarmFailures(t *testing.T) {
	e := newFakeEdge(t, map[string]string{"/a": "1", "/bad.m3u8": "<html>",
		"/large.m3u8": "#EXTM3U\n" + strings.Repeat("#\n", playlist.MaxSize/2)})
	f := func(want string, args ...string) {
		t.Helper()
		_, _, err := runWarm(t, "", append([]string{"-edge", e.URL, "-follow"}, args...)...)
		if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, cli.ErrUsage) {
			t.Errorf("%q: %v, want %s", args, err, want)
		}
	}
	f("1 of 2 URLs failed:\n  "+e.URL+"/nothing: 404 Not Found", "/a", "/nothing?token=secret")
	f("\n  and others", "/1", "/2", "/3", "/4", "/5", "/6")
	f("neither a path nor an HTTP", "rtsp://cdn.example/a")
	f("no such file", "@/no/such/file")
	f("not an HLS playlist", "/bad.m3u8")
	f("playlist too large", "/large.m3u8")
	f("is the edge running, and is -edge right?", "-edge", proxytest.ClosedAddr(t), "/a")

	cut := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "10")
		io.WriteString(w, "short") //nolint:errcheck // the command sees the failure
	}))
	defer cut.Close()
	f("unexpected EOF", "-edge", cut.URL, "/a")
	away := httptest.NewServer(http.RedirectHandler("http://127.0.0.1:1/", http.StatusFound))
	defer away.Close()
	f("302 Found", "-edge", away.URL, "/a")
}

func TestWarmUsage(t *testing.T) {
	f := func(want string, args ...string) {
		t.Helper()
		if _, _, err := runWarm(t, "", args...); !errors.Is(err, cli.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", args, err, want)
		}
	}
	f("specify URLs")
	f("-parallel 0", "-parallel", "0", "/a")
	f("-edge", "-edge", "http://edge/folder", "/a")
	f("rate", "-rate", "fast", "/a")
	f("-follow must come before", "/a", "-follow")
}

// The command warns if no response came through a cache.
func TestWarmWithoutCache(t *testing.T) {
	e := newFakeEdge(t, map[string]string{"/a": "1"})
	e.omitsCacheStatus = true
	out, stderr, err := runWarm(t, "", "-edge", e.URL, "/a")
	if err != nil || !strings.Contains(stderr, "No response had a Cache-Status header") ||
		!strings.HasPrefix(out, "1 URL: 0 stored, 0 already cached, 1 not cacheable") {
		t.Errorf("%q %q %v", out, stderr, err)
	}
}

// A signal stops the command in the middle of a response and of a read from standard input.
func TestWarmStopsOnSignal(t *testing.T) {
	signals := make(chan os.Signal, 1)
	continuous := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signals <- syscall.SIGINT
		for r.Context().Err() == nil {
			w.Write(make([]byte, 1<<10)) //nolint:errcheck // the loop ends with the request
		}
	}))
	defer continuous.Close()
	stdin, typist := io.Pipe()
	defer typist.Close()
	var out, errs bytes.Buffer
	err := warm(context.Background(), cli.CommandInvocation{Args: []string{"-edge", continuous.URL, "/a", "-"},
		Signals: signals, Stdout: &out, Stderr: &errs}, stdin)
	if !errors.Is(err, cli.ErrInterrupted) || !strings.HasPrefix(out.String(), "0 URLs") {
		t.Errorf("%v, %q", err, out.String())
	}
}

// FuzzLinks checks that no playlist leads to another host, or deeper than segments.
func FuzzLinks(f *testing.F) {
	f.Add([]byte("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\na.m3u8\n"))
	f.Add([]byte("#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-MAP:URI=\"i\"\n#EXTINF:4,\nhttp://x/a.ts\n#EXTINF:4,\n" +
		"//y/b\n#EXT-X-KEY:METHOD=NONE\nx\n"))
	w := &cacheWarmer{}
	w.edge, _ = cli.ParseServerURL("-edge", "http://x")
	f.Fuzz(func(t *testing.T, body []byte) {
		for depth := range 2 {
			parent := w.newJob("/a/b.m3u8")
			parent.depth = depth
			found, err := playlistLinks(body, parent)
			if err != nil {
				continue
			}
			for _, e := range found {
				if e.err == nil && (!strings.EqualFold(e.url.Host, "x") || e.depth <= depth || e.depth > 2) {
					t.Fatalf("%q leads to %+v", body, e)
				}
			}
		}
	})
}
