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
	"testing"

	"weir/proxy/proxytest"
)

// putHLS stores /hls/all.m3u8 at the origin: /film.mp4 in two variants that share an audio rendition.
func putHLS(t *testing.T, o *testOrigin) {
	t.Helper()
	dir := t.TempDir()
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "film.mp4"), o.files["/film.mp4"], 0o600))
	cmd := exec.Command("ffmpeg", "-nostdin", "-v", "error", "-i", "film.mp4", "-f", "lavfi", "-i",
		"sine=r=48000:d=10", "-map", "0:v", "-map", "0:v", "-map", "1:a",
		"-c:v", "copy", "-c:a", "aac", "-b:v:0", "1M", "-b:v:1", "2M", "-f", "hls", "-hls_time", "4",
		"-hls_playlist_type", "vod", "-hls_segment_filename", "%v/%d.ts",
		"-var_stream_map", "v:0,agroup:sound v:1,agroup:sound a:0,agroup:sound", "-master_pl_name",
		"all.m3u8", "%v/film.m3u8")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	proxytest.Must(t, filepath.Walk(dir, func(at string, info os.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			b, err := os.ReadFile(at)
			proxytest.Must(t, err)
			o.put("/hls"+strings.TrimPrefix(at, dir), b)
		}
		return err
	}))
}

// An HLS source is served with all its variants. Only the files that it references are reachable.
func TestHLSSourceWithVariants(t *testing.T) {
	t.Parallel()
	o, get := startOrigin(t, "/list=ORIGIN/hls/all.m3u8")
	putHLS(t, o)
	_, index := get("/list/index.m3u8")
	if strings.Count(index, "CODECS=\"avc1") != 2 || !strings.Contains(index, "film_0.m3u8") ||
		!strings.Contains(index, "film_16.m3u8") {
		t.Errorf("want two variants, got\n%s", index)
	}
	if _, mpd := get("/list/manifest.mpd"); strings.Count(mpd, "<Representation") != 3 {
		t.Errorf("want two video representations and one audio, got\n%s", mpd)
	}
	for _, name := range []string{"film_0.m3u8", "film_16.m3u8"} {
		_, list := get("/list/" + name)
		all := regexp.MustCompile(`film_[^"\n]*`).FindAllString(list, -1)
		if len(all) != 4 {
			t.Errorf("%s has %d names, want an init segment and 3 media segments", name, len(all))
		}
		for _, uri := range all {
			if code, body := get("/list/" + uri); code != http.StatusOK || len(body) < 500 {
				t.Errorf("%s: %d, %d bytes", uri, code, len(body))
			}
		}
	}
	if code, _ := get("/list/film_0.0123456789abcdef.m4s"); code == http.StatusOK {
		t.Error("a file that no playlist references was served")
	}
}

// Replacing a media playlist or the multivariant playlist changes the asset, even if its files have moved.
func TestReplacedHLSSourceIsReopened(t *testing.T) {
	t.Parallel()
	o, get := startOrigin(t, "/list=ORIGIN/hls/all.m3u8")
	putHLS(t, o)
	_, before := get("/list/film_0.m3u8")
	o.put("/hls/0/film.m3u8", append(o.files["/hls/0/film.m3u8"], "# the same again\n"...))
	_, now := get("/list/film_0.m3u8")
	if before == now || strings.Count(now, "#EXTINF") != 3 {
		t.Errorf("want 3 segments with new names, got\n%s", now)
	}
	o.put("/hls/new/film.m3u8", o.files["/hls/0/film.m3u8"])
	o.put("/hls/all.m3u8", bytes.Replace(o.files["/hls/all.m3u8"], []byte("0/film.m3u8"), []byte("new/film.m3u8"), 1))
	for i := range 3 {
		o.put(fmt.Sprintf("/hls/new/%d.ts", i), o.files[fmt.Sprintf("/hls/0/%d.ts", i)])
	}
	o.drop("/hls/0/film.m3u8")
	if code, again := get("/list/film_0.m3u8"); code != http.StatusOK || strings.Count(again, "#EXTINF") != 3 {
		t.Errorf("after the media playlist moved: %d\n%s", code, again)
	}
	o.put("/hls/all.m3u8", nil)
	if code, message := get("/list/film_0.m3u8"); code != http.StatusBadGateway || !strings.Contains(message, "empty") {
		t.Errorf("empty playlist: %d %s, want 502", code, message)
	}
}

// The error names a missing segment without its query. Segments on another server are never requested.
func TestHLSSourceWithUnreachableSegments(t *testing.T) {
	t.Parallel()
	wasRequested := false
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { wasRequested = true }))
	defer other.Close()
	o, get := startOrigin(t, "/*=ORIGIN/hls/0/*.m3u8")
	putHLS(t, o)
	whole := string(o.files["/hls/0/film.m3u8"])
	o.put("/hls/0/missing.m3u8", []byte(strings.Replace(whole, "2.ts", "none.ts?token=secret", 1)))
	o.put("/hls/0/elsewhere.m3u8", []byte(strings.Replace(whole, "0.ts", other.URL+"/0.ts", 1)))
	f := func(path, want string) {
		t.Helper()
		if code, message := get(path); code != http.StatusBadGateway || !strings.Contains(message, want) ||
			strings.Contains(message, "secret") {
			t.Errorf("%s: %d %s, want 502 and %q", path, code, message, want)
		}
	}
	f("/missing/index.m3u8", "none.ts was not found at the origin")
	f("/elsewhere/index.m3u8", "files on another server")
	if wasRequested {
		t.Error("the other server received a request")
	}
}
