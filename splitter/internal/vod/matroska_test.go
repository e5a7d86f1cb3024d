//go:build e2e

package vod

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"weir/proxy/proxytest"
)

// countingWriter counts the bytes of response bodies.
type countingWriter struct {
	http.ResponseWriter
	bytes *atomic.Int64
}

func (w countingWriter) Write(b []byte) (int, error) {
	w.bytes.Add(int64(len(b)))
	return w.ResponseWriter.Write(b)
}

func TestMatroskaOriginSendsOnlyHeaderAndCues(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	dir := t.TempDir()
	out, err := exec.Command("ffmpeg", "-v", "error", "-f", "lavfi", "-i", "color=s=16x16:r=5:d=60",
		"-f", "lavfi", "-i", "anullsrc=r=96000:d=60", "-g", "10", "-c:a", "pcm_s16le",
		filepath.Join(dir, "a.mkv")).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var sent atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.FileServerFS(os.DirFS(dir)).ServeHTTP(countingWriter{w, &sent}, r)
	}))
	defer origin.Close()
	_, get := startOrigin(t, "/vod/*="+origin.URL+"/*.mkv")
	if code, list := get("/vod/a/film_0.m3u8"); code != 200 || strings.Count(list, "#EXTINF:4") != 15 {
		t.Fatalf("%d: %s", code, list)
	}
	if n := sent.Load(); n > 1<<20+64<<10 {
		t.Errorf("the origin has sent %d bytes of 23 MB", n)
	}
}
