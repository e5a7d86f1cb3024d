//go:build e2e

package cache

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// ffmpeg follows a live ffmpeg packager through the cache although every file has max-age=600. After the packager
// restarts under the same names, it decodes only frames of the new broadcast.
func TestFFmpegAcrossPackagerRestart(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	for _, flags := range []string{"temp_file", "single_file"} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			origin := httptest.NewServer(serveWithETags(dir))
			t.Cleanup(origin.Close)
			e := startCache(t, origin.URL)
			for _, color := range []string{"black", "white"} {
				packager := proxytest.Start(t, ffmpegIn(dir, "-re -f lavfi -i color="+color+":32x32:5 "+
					"-c:v libx264 -g 5 -preset ultrafast -tune zerolatency -f hls -hls_time 1 "+
					"-hls_playlist_type event -hls_flags program_date_time+"+flags+" i.m3u8"))
				proxytest.WaitFor(t, "the edge has the playlist of this broadcast", func() bool {
					text, _ := os.ReadFile(filepath.Join(dir, "i.m3u8"))
					return len(text) > 0 &&
						string(e.get(t.Context(), "/i.m3u8", "Range", "bytes=0-").body) == string(text)
				})
				expectFramesOf(t, e.url+"/i.m3u8", color)
				packager.Kill()
				proxytest.WaitFor(t, "the packager has exited", packager.HasExited)
				proxytest.Must(t, os.Remove(filepath.Join(dir, "i.m3u8")))
			}
		})
	}
}

// expectFramesOf plays the first four seconds of a stream, and checks that they are all black or all white.
func expectFramesOf(t *testing.T, url, color string) {
	t.Helper()
	dir := t.TempDir()
	player := proxytest.Start(t, ffmpegIn(dir, "-analyzeduration 1 -live_start_index 0 -i "+url+
		" -frames:v 20 -s 1x1 -pix_fmt gray -f rawvideo luma"))
	proxytest.Must(t, player.Wait())
	luma, _ := os.ReadFile(filepath.Join(dir, "luma"))
	right := 0
	for _, y := range luma {
		if (y > 128) == (color == "white") {
			right++
		}
	}
	if right != 20 || strings.Contains(player.Output(), "HTTP error") {
		t.Errorf("want 20 %s frames, got luma %v\n%s", color, luma, player.Output())
	}
}

func ffmpegIn(dir, args string) *exec.Cmd {
	cmd := exec.Command("ffmpeg", strings.Fields("-nostdin -y -v warning "+args)...)
	cmd.Dir = dir
	return cmd
}

// serveWithETags serves the files in dir. Like nginx, it derives their ETags from their time and size.
func serveWithETags(dir string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		name := filepath.Join(dir, filepath.Base(req.URL.Path))
		if info, err := os.Stat(name); err == nil {
			w.Header().Set("Etag", fmt.Sprintf(`"%x-%x"`, info.ModTime().UnixNano(), info.Size()))
			w.Header().Set("Cache-Control", "max-age=600")
		}
		http.ServeFile(w, req, name)
	}
}
