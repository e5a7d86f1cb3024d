//go:build e2e

package vod

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/proxy/proxytest"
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
		opt.Mounts = append(opt.Mounts, strings.ReplaceAll(f, "ORIGIN", o.URL))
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
