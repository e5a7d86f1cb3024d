package vod

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

// testOrigin is an HTTP server with files in memory.
type testOrigin struct {
	*httptest.Server
	mu           sync.Mutex
	files        map[string][]byte
	ignoresRange bool
}

func (o *testOrigin) put(name string, b []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.files[name] = b
}

func (o *testOrigin) drop(name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.files, name)
}

func (o *testOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	b, ok := o.files[r.URL.Path]
	whole := o.ignoresRange
	o.mu.Unlock()
	switch {
	case !ok:
		http.NotFound(w, r)
	case whole:
		w.Header().Set("Content-Length", fmt.Sprint(len(b)))
		w.Write(b) //nolint:errcheck // the client may stop reading
	default:
		w.Header().Set("Etag", fmt.Sprintf(`"%d"`, len(b)))
		http.ServeContent(w, r, r.URL.Path, time.Time{}, bytes.NewReader(b))
	}
}

// passthroughMode stands in for the handler chain. It caches nothing.
type passthroughMode struct{ http.RoundTripper }

func (r passthroughMode) ServeRTSP(context.Context, *proxy.RTSPConn) {}

func (r passthroughMode) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	res, err := r.RoundTrip(req)
	if err != nil {
		proxy.Refused(err).WriteHTTP(w)
		return
	}
	defer res.Body.Close()
	maps.Copy(w.Header(), res.Header)
	w.WriteHeader(res.StatusCode)
	io.Copy(w, res.Body) //nolint:errcheck // the client may stop reading
}

// startOrigin starts an origin with a 10 s /film.mp4, and a library with the given mounts. It returns the origin and a
// function that requests a path from the library.
func startOrigin(t *testing.T, flags ...string) (*testOrigin, func(path string) (int, string)) {
	t.Helper()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	at := filepath.Join(t.TempDir(), "film.mp4")
	out, err := exec.Command("ffmpeg", "-nostdin", "-v", "error", "-f", "lavfi", "-i", "testsrc2=s=96x64:r=25:d=10",
		"-c:v", "libx264", "-preset", "ultrafast", "-g", "25", at).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	b, err := os.ReadFile(at)
	proxytest.Must(t, err)
	o := &testOrigin{files: map[string][]byte{"/film.mp4": b}}
	o.Server = httptest.NewServer(o)
	t.Cleanup(o.Close)
	var opt Options
	for _, f := range flags {
		opt.Titles = append(opt.Titles, strings.ReplaceAll(f, "ORIGIN", o.URL))
	}
	others := &proxytest.Upstream{RoundTripFunc: func(req *http.Request) (*http.Response, error) {
		return errorResponse(http.StatusTeapot, "another origin").toHTTP(req), nil
	}}
	x, err := New(opt, others, proxytest.Logger(t))
	proxytest.Must(t, err)
	t.Cleanup(x.transport.(*http.Transport).CloseIdleConnections)
	x.ReadThrough(passthroughMode{x})
	return o, func(path string) (int, string) {
		t.Helper()
		w := httptest.NewRecorder()
		passthroughMode{x}.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		return w.Code, w.Body.String()
	}
}

var secondSegment = regexp.MustCompile(`film_\S*_1\.m4s`)

// A replaced file gets new segment names, and the old names return 404 with an explanation.
func TestReplacedFileGetsNewSegmentNames(t *testing.T) {
	t.Parallel()
	o, get := startOrigin(t, "/film=ORIGIN/film.mp4")
	_, list := get("/film/film_0.m3u8")
	old := "/film/" + secondSegment.FindString(list)
	code, body := get(old)
	if code != 200 || len(body) < 1000 {
		t.Fatalf("%s: %d, %d bytes", old, code, len(body))
	}
	o.put("/film.mp4", append(bytes.Clone(o.files["/film.mp4"]), "\x00\x00\x00\x08free"...))
	if code, message := get(old); code != 404 || !strings.Contains(message, "reload the playlist") {
		t.Errorf("a segment of the old file: %d %s, want 404", code, message)
	}
	_, list = get("/film/film_0.m3u8")
	if now := "/film/" + secondSegment.FindString(list); now == old {
		t.Errorf("the new file has the old names: %s", now)
	} else if code, again := get(now); code != 200 || again != body {
		t.Errorf("%s: %d, %d bytes, want the same content", now, code, len(again))
	}
}

// The 502 response for an unplayable file gives the reason.
func TestUnplayableFileReportsWhy(t *testing.T) {
	t.Parallel()
	o, get := startOrigin(t, "/*=ORIGIN/*.mp4")
	item := o.files["/film.mp4"]
	o.put("/empty.mp4", nil)
	o.put("/half.mp4", item[:len(item)/2])
	f := func(path string, code int, want string) {
		t.Helper()
		if got, message := get(path); got != code || !strings.Contains(message, want) {
			t.Errorf("%s: %d %s, want %d %s", path, got, message, code, want)
		}
	}
	f("/empty/index.m3u8", 502, "empty")
	f("/half/manifest.mpd", 502, "truncated")
	o.put("/large.mp4", append(zeroBox("free", 5<<20), item...))
	f("/large/index.m3u8", 200, "CODECS=\"avc1")
	o.mu.Lock()
	o.ignoresRange = true
	o.mu.Unlock()
	o.put("/huge.mp4", append(zeroBox("free", 6<<20), item...))
	f("/film/index.m3u8", 200, "CODECS=\"avc1")
	f("/huge/index.m3u8", 502, "does not support range requests")
}

func zeroBox(kind string, size int) []byte {
	return append([]byte{byte(size >> 24), byte(size >> 16), byte(size >> 8), byte(size)},
		append([]byte(kind), make([]byte, size-8)...)...)
}

// The multivariant playlist and the MPD list the variants that exist.
func TestMissingVariantIsOmitted(t *testing.T) {
	t.Parallel()
	o, get := startOrigin(t, "/film=ORIGIN/film-{360,720,1080}.mp4")
	o.put("/film-360.mp4", o.files["/film.mp4"])
	o.put("/film-1080.mp4", o.files["/film.mp4"])
	_, list := get("/film/index.m3u8")
	if strings.Count(list, "RESOLUTION=96x64,FRAME-RATE=25.000") != 2 || !strings.Contains(list, "film_0.m3u8") ||
		!strings.Contains(list, "film_2.m3u8") {
		t.Errorf("want variants 0 and 2, got\n%s", list)
	}
	if _, mpd := get("/film/manifest.mpd"); strings.Count(mpd, "<Representation") != 2 {
		t.Errorf("want two representations, got\n%s", mpd)
	}
}

// Requests that match no asset go to the next upstream.
func TestOtherPathsGoUpstream(t *testing.T) {
	t.Parallel()
	_, get := startOrigin(t, "/cinema/*=ORIGIN/*.mp4")
	for _, path := range []string{
		"/cinema/none/index.m3u8", "/cinema/film/poster.jpg", "/other/index.m3u8", "/cinema/film/film_poster.m4s",
	} {
		if code, message := get(path); code != http.StatusTeapot {
			t.Errorf("%s: %d %s, want the next upstream's response", path, code, message)
		}
	}
}

// The log and the status name each track that viewers do not get, once.
func TestDroppedTracksAreNamed(t *testing.T) {
	origin := testMedia(t)
	origin["eac3.mp4"] = bytes.Replace(origin["h265_ac3.mp4"], []byte("ac-3"), []byte("ec-3"), 1)
	origin["dts.mp4"] = bytes.Replace(origin["h265_ac3.mp4"], []byte("ac-3"), []byte("dtsc"), 1)
	core, logged := observer.New(zap.WarnLevel)
	l := libraryOver(t, origin, zap.New(core))
	for _, name := range []string{"/vod/eac3.mp4", "/vod/dts.mp4", "/vod/dts.mp4", "/vod/h265_ac3.mp4"} {
		_, err := l.OpenPresentation(t.Context(), name)
		proxytest.Must(t, err)
	}
	var status live.Status
	l.AddStatus(&status)
	want := []live.VODWarning{
		{Path: "/vod/eac3.mp4", Warning: "the E-AC-3 audio is not supported in RTSP"},
		{Path: "/vod/dts.mp4", Warning: "the DTS audio (dtsc) is not supported"},
	}
	if !slices.Equal(status.VODWarnings, want) || logged.Len() != len(want) {
		t.Errorf("the status has %q, and the log %d warnings", status.VODWarnings, logged.Len())
	}
}

// Browsers get a variant without the audio that they refuse, on demand and on near-VOD channels.
func TestVideoOnlyVariant(t *testing.T) {
	l := libraryOver(t, testMedia(t), proxytest.Logger(t))
	for _, name := range []string{"h265_ac3.ts/index.m3u8", "av1_mp3.mp4/near.m3u8"} {
		dir := "/vod/" + path.Dir(name) + "/"
		_, text := httpGet(t.Context(), l, "/vod/"+name)
		lines := strings.Fields(text)
		_, text = httpGet(t.Context(), l, dir+lines[len(lines)-1])
		_, head := httpGet(t.Context(), l, dir+segmentURI.FindString(text))
		if !regexp.MustCompile(`CODECS="[^,]+"`).MatchString(lines[len(lines)-2]) ||
			!strings.Contains(head, "vide") || strings.Contains(head, "soun") {
			t.Errorf("%s: the last variant, %s, has the init segment %q", name, lines[len(lines)-2:], head)
		}
	}
}
