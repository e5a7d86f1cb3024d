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
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// An origin has films in memory.
type origin struct {
	*httptest.Server
	mu    sync.Mutex
	files map[string][]byte
	whole bool // it knows no ranges
}

func (o *origin) put(name string, b []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.files[name] = b
}

func (o *origin) drop(name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.files, name)
}

func (o *origin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	b, ok := o.files[r.URL.Path]
	whole := o.whole
	o.mu.Unlock()
	switch {
	case !ok:
		http.NotFound(w, r)
	case whole:
		w.Header().Set("Content-Length", fmt.Sprint(len(b)))
		w.Write(b) //nolint:errcheck // the reader may have enough
	default:
		w.Header().Set("Etag", fmt.Sprintf(`"%d"`, len(b)))
		http.ServeContent(w, r, r.URL.Path, time.Time{}, bytes.NewReader(b))
	}
}

// A rung stands for the ladder: it stores nothing.
type rung struct{ http.RoundTripper }

func (r rung) ServeRTSP(context.Context, *proxy.RTSPConn) {}

func (r rung) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	res, err := r.RoundTrip(req)
	if err != nil {
		proxy.Refused(err).WriteHTTP(w)
		return
	}
	defer res.Body.Close()
	maps.Copy(w.Header(), res.Header)
	w.WriteHeader(res.StatusCode)
	io.Copy(w, res.Body) //nolint:errcheck // the asker may have enough
}

// rig has titles of an origin with /film.mp4, of 10 s.
func rig(t *testing.T, flags ...string) (*origin, func(path string) (int, string)) {
	t.Helper()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	at := filepath.Join(t.TempDir(), "film.mp4")
	out, err := exec.Command("ffmpeg", "-nostdin", "-v", "error", "-f", "lavfi", "-i", "testsrc2=s=96x64:r=25:d=10", "-c:v", "libx264", "-preset", "ultrafast", "-g", "25", at).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	b, err := os.ReadFile(at)
	proxytest.Must(t, err)
	o := &origin{files: map[string][]byte{"/film.mp4": b}}
	o.Server = httptest.NewServer(o)
	t.Cleanup(o.Close)
	var opt Options
	for _, f := range flags {
		opt.Titles = append(opt.Titles, strings.ReplaceAll(f, "ORIGIN", o.URL))
	}
	others := &proxytest.Upstream{RoundTripFunc: func(req *http.Request) (*http.Response, error) {
		return refusal(http.StatusTeapot, "another origin").response(req), nil
	}}
	x, err := New(opt, others, proxytest.Logger(t))
	proxytest.Must(t, err)
	t.Cleanup(x.origins.(*http.Transport).CloseIdleConnections)
	x.ReadThrough(rung{x})
	return o, func(path string) (int, string) {
		t.Helper()
		w := httptest.NewRecorder()
		rung{x}.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		return w.Code, w.Body.String()
	}
}

var segment = regexp.MustCompile(`film_\S*_1\.m4s`)

// A film that is replaced has other names from then on. Players of the old one are told.
func TestReplaced(t *testing.T) {
	t.Parallel()
	o, get := rig(t, "/film=ORIGIN/film.mp4")
	_, list := get("/film/film_0.m3u8")
	old := "/film/" + segment.FindString(list)
	code, body := get(old)
	if code != 200 || len(body) < 1000 {
		t.Fatalf("%s: %d, %d bytes", old, code, len(body))
	}
	o.put("/film.mp4", append(bytes.Clone(o.files["/film.mp4"]), "\x00\x00\x00\x08free"...))
	if code, said := get(old); code != 404 || !strings.Contains(said, "load its playlist again") {
		t.Errorf("a segment of the old film: %d %s, want 404", code, said)
	}
	_, list = get("/film/film_0.m3u8")
	if now := "/film/" + segment.FindString(list); now == old {
		t.Errorf("the new film has the old names: %s", now)
	} else if code, again := get(now); code != 200 || again != body {
		t.Errorf("%s: %d, %d bytes, want the same pictures", now, code, len(again))
	}
}

// Who asks for a film that cannot be played is told why.
func TestUnplayable(t *testing.T) {
	t.Parallel()
	o, get := rig(t, "/*=ORIGIN/*.mp4")
	film := o.files["/film.mp4"]
	o.put("/empty.mp4", nil)
	o.put("/half.mp4", film[:len(film)/2])
	f := func(path string, code int, want string) {
		t.Helper()
		if got, said := get(path); got != code || !strings.Contains(said, want) {
			t.Errorf("%s: %d %s, want %d %s", path, got, said, code, want)
		}
	}
	f("/empty/index.m3u8", 502, "empty")
	f("/half/manifest.mpd", 502, "truncated")
	o.put("/large.mp4", append(binaryBox("free", 5<<20), film...))
	f("/large/index.m3u8", 200, "CODECS=\"avc1")
	o.mu.Lock()
	o.whole = true
	o.mu.Unlock()
	o.put("/huge.mp4", append(binaryBox("free", 6<<20), film...))
	f("/film/index.m3u8", 200, "CODECS=\"avc1")
	f("/huge/index.m3u8", 502, "gives no ranges")
}

func binaryBox(kind string, size int) []byte {
	return append([]byte{byte(size >> 24), byte(size >> 16), byte(size >> 8), byte(size)}, append([]byte(kind), make([]byte, size-8)...)...)
}

// Variants are in one playlist. One that is missing is left out.
func TestVariants(t *testing.T) {
	t.Parallel()
	o, get := rig(t, "/film=ORIGIN/film-{360,720,1080}.mp4")
	o.put("/film-360.mp4", o.files["/film.mp4"])
	o.put("/film-1080.mp4", o.files["/film.mp4"])
	_, list := get("/film/index.m3u8")
	if strings.Count(list, "RESOLUTION=96x64,FRAME-RATE=25.000") != 2 || !strings.Contains(list, "film_0.m3u8") || !strings.Contains(list, "film_2.m3u8") {
		t.Errorf("want variants 0 and 2, got\n%s", list)
	}
	if _, mpd := get("/film/manifest.mpd"); strings.Count(mpd, "<Representation") != 2 {
		t.Errorf("want two representations, got\n%s", mpd)
	}
}

// What titles lack is asked of the origins, as ever.
func TestNoFilm(t *testing.T) {
	t.Parallel()
	_, get := rig(t, "/cinema/*=ORIGIN/*.mp4")
	for _, path := range []string{"/cinema/none/index.m3u8", "/cinema/film/poster.jpg", "/other/index.m3u8", "/cinema/film/film_poster.m4s"} {
		if code, said := get(path); code != http.StatusTeapot {
			t.Errorf("%s: %d %s, want the answer of another origin", path, code, said)
		}
	}
}
