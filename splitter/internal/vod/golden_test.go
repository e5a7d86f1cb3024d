package vod

import (
	"bytes"
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"hash"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/playout"
	"weir/splitter/splittertest"
)

var update = flag.Bool("update", false, "rewrite testdata/golden.txt")

// memoryOrigin is an HTTP origin that serves files by base name, without a network.
type memoryOrigin map[string][]byte

func (o memoryOrigin) RoundTrip(req *http.Request) (*http.Response, error) {
	b, ok := o[path.Base(req.URL.Path)]
	if !ok {
		return errorResponse(http.StatusNotFound, "Not found.").toHTTP(req), nil
	}
	return serveContent(req, bytes.NewReader(b), int64(len(b))), nil
}

func serveContent(req *http.Request, content io.ReaderAt, size int64) *http.Response {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, req, "", time.Time{}, io.NewSectionReader(content, 0, size))
	return w.Result()
}

// testMedia returns an origin with the files in testdata/media.
func testMedia(t testing.TB) memoryOrigin {
	t.Helper()
	files, err := filepath.Glob("testdata/media/*")
	proxytest.Must(t, err)
	o := memoryOrigin{}
	for _, file := range files {
		o[filepath.Base(file)], err = os.ReadFile(file)
		proxytest.Must(t, err)
	}
	return o
}

// libraryOver returns a library that serves each file of origin at /vod/NAME, without a cache.
func libraryOver(t testing.TB, origin http.RoundTripper, log *zap.Logger) *Library {
	t.Helper()
	l, err := New(Options{Mounts: []string{"/vod/*=/*"}}, &proxytest.Upstream{RoundTripFunc: origin.RoundTrip}, log)
	proxytest.Must(t, err)
	l.ReadThrough(passthroughMode{l})
	return l
}

func httpGet(ctx context.Context, l *Library, path string) (status int, body string) {
	w := httptest.NewRecorder()
	passthroughMode{l}.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil))
	return w.Code, w.Body.String()
}

// packetDigest hashes RTP packets with their track and the time at which they are sent.
type packetDigest struct {
	hash.Hash
	start   time.Time
	packets int
}

func (d *packetDigest) Packet(track int, pkt []byte) {
	d.packets++
	fmt.Fprintf(d, "%d %v %x\n", track, time.Since(d.start), pkt)
}

func (d *packetDigest) Flush(context.Context) error { return nil }

var segmentURI = regexp.MustCompile(`film_\w+\.(mp4|m4s)`)

// writeOutputs writes every output of the asset at dir to w: text as it is, and media as a digest.
func writeOutputs(t *testing.T, w io.Writer, l *Library, dir string) {
	get := func(name string) string {
		status, body := httpGet(t.Context(), l, dir+"/"+name)
		if status != http.StatusOK {
			t.Fatalf("%s/%s: %d %s", dir, name, status, body)
		}
		return body
	}
	names := []string{"index.m3u8", "manifest.mpd", "film_0.m3u8"}
	if strings.Count(get("film_0.m3u8"), "#EXTINF") > 1 {
		names = append(names, "film_near_0_0.m3u8")
	}
	for _, name := range names {
		text := get(name)
		fmt.Fprintf(w, "--- %s/%s\n%s", dir, name, text)
		for _, uri := range segmentURI.FindAllString(strings.ReplaceAll(text, "$Number$", "0"), -1) {
			body := get(uri)
			fmt.Fprintf(w, "> %s: %d bytes, %.8x\n", uri, len(body), sha256.Sum256([]byte(body)))
		}
	}
	s, err := l.OpenPresentation(t.Context(), dir)
	proxytest.Must(t, err)
	d := &packetDigest{Hash: sha256.New(), start: time.Now()}
	_, err = s.Run(t.Context(), playout.Position{}, s.StartTime(d.start, 0), d)
	proxytest.Must(t, err)
	sdp := bytes.ReplaceAll(s.Description(), []byte("\r\n"), []byte("\n"))
	fmt.Fprintf(w, "--- %s over RTSP\n%s> %d RTP packets, %.8x\n", dir, sdp, d.packets, d.Sum(nil))
}

// Output bytes must not change between releases. Caches keep a segment for a year under a name that does not depend on
// the muxer, and the edges of a cluster may run different versions.
func TestGoldenOutput(t *testing.T) {
	origin := testMedia(t)
	origin["synthetic.mp4"] = splittertest.FragmentedMP4(5)
	var got bytes.Buffer
	for _, name := range []string{
		"progressive.mp4", "mfra.mp4", "sidx.mp4", "noindex.mp4", "single.ts", "ts.m3u8", "fmp4.m3u8",
		"h265_ac3.mp4", "h265_ac3.ts", "vp9_opus.mp4", "av1_mp3.mp4", "synthetic.mp4",
	} {
		synctest.Test(t, func(t *testing.T) { // fixes the clock, which near-VOD playlists depend on
			writeOutputs(t, &got, libraryOver(t, origin, proxytest.Logger(t)), "/vod/"+name)
		})
	}
	if *update {
		proxytest.Must(t, os.WriteFile("testdata/golden.txt", got.Bytes(), 0o644))
	}
	want, err := os.ReadFile("testdata/golden.txt")
	proxytest.Must(t, err)
	gotLines, wantLines := strings.Split(got.String()+"EOF", "\n"), strings.Split(string(want)+"EOF", "\n")
	for i := range min(len(gotLines), len(wantLines)) {
		if gotLines[i] != wantLines[i] {
			t.Fatalf("testdata/golden.txt:%d:\n got %s\nwant %s", i+1, gotLines[i], wantLines[i])
		}
	}
}
