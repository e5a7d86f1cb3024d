package harness

import (
	"context"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// RunFFmpeg runs ffmpeg in dir, and fails the test if it fails.
func RunFFmpeg(t testing.TB, dir string, args ...string) {
	t.Helper()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ffmpeg", append([]string{"-nostdin", "-v", "error"}, args...)...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("ffmpeg %s: %v\n%s", strings.Join(args, " "), err, Tail(string(out)))
	}
}

// ClipPath returns the path of 8 s of H.264 and AAC that loop seamlessly, with a keyframe every second.
func ClipPath() string { return RepoPath("proxy/server/origintest/clip.ts") }

// Backdate makes the files in dir a day old. An edge rechecks a file that has just been written, because it may grow.
func Backdate(t testing.TB, dir string) {
	t.Helper()
	files, err := os.ReadDir(dir)
	proxytest.Must(t, err)
	for _, f := range files {
		proxytest.Must(t, os.Chtimes(filepath.Join(dir, f.Name()), time.Time{}, time.Now().Add(-24*time.Hour)))
	}
}

// MP4Origin serves a one-minute MP4. asset is the matching value of -vod.
func MP4Origin(t testing.TB) (origin *CountingOrigin, asset string) {
	t.Helper()
	dir := t.TempDir()
	RunFFmpeg(t, dir, "-i", ClipPath(), "-c", "copy", "-bsf:a", "aac_adtstoasc", "clip.mp4")
	RunFFmpeg(t, dir, "-stream_loop", "-1", "-i", "clip.mp4", "-t", "60", "-c", "copy", "movie.mp4")
	Backdate(t, dir)
	origin = StartCountingOrigin(t, &FileOrigin{Dir: dir})
	return origin, "/cinema/*=" + origin.URL + "/*.mp4"
}

// PackagedVODOrigin serves one minute of media as HLS with a separate audio rendition, and as a plain MPEG-TS file.
// assets is the matching value of -vod.
func PackagedVODOrigin(t testing.TB) (origin *CountingOrigin, assets string) {
	t.Helper()
	dir := t.TempDir()
	RunFFmpeg(t, dir, "-i", ClipPath(), "-c", "copy", "-bsf:a", "aac_adtstoasc", "clip.mp4")
	RunFFmpeg(t, dir, "-stream_loop", "-1", "-i", "clip.mp4", "-t", "60", "-c", "copy", "recorded.ts")
	RunFFmpeg(t, dir, "-i", "recorded.ts", "-c", "copy", "-map", "0:v", "-map", "0:a", "-f", "hls", "-hls_time", "4",
		"-hls_playlist_type", "vod",
		"-var_stream_map", "v:0,agroup:sound a:0,agroup:sound", "-master_pl_name", "packaged.m3u8", "part%v.m3u8")
	Backdate(t, dir)
	files := &FileOrigin{Dir: dir}
	origin = StartCountingOrigin(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600") // otherwise the multivariant playlist expires after 10 s
		files.ServeHTTP(w, r)
	}))
	return origin, "/packaged=" + origin.URL + "/packaged.m3u8 /recorded=" + origin.URL + "/recorded.ts"
}
