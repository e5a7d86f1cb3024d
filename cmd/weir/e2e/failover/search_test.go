//go:build e2e

package failover

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// ffmpeg plays live HLS that only one of two nginx origins has. That origin is a backup, so that the edge always asks
// the other one first.
func TestPlayerFindsTheLiveOrigin(t *testing.T) {
	harness.NeedPlayer(t, "ffmpeg")
	t.Parallel()
	live, frozen := t.TempDir(), t.TempDir()
	packageLive(t, live)
	packageFrozen(t, frozen)
	backup := serveWithNginx(t, live) + "#backup"
	for name, dir := range map[string]string{"lacks": t.TempDir(), "frozen": frozen} {
		t.Run(name, func(t *testing.T) {
			n := harness.StartNode(t, "-http", "127.0.0.1:0", "-origin", serveWithNginx(t, dir), "-origin", backup)
			proxytest.Must(t, harness.PlayFFmpeg(t, "http://"+n.Front.HTTPAddr().String()+"/show.m3u8", ""))
		})
	}
}

// packageLive writes show.m3u8 and its segments to dir in real time, until the test ends.
func packageLive(t *testing.T, dir string) {
	playlist := filepath.Join(dir, "show.m3u8")
	proxytest.Start(t, exec.Command("ffmpeg", "-nostdin", "-v", "error", "-re", "-stream_loop", "-1",
		"-i", harness.ClipPath(), "-c", "copy", "-hls_time", "1", "-hls_list_size", "30", playlist))
	proxytest.WaitFor(t, "ffmpeg writes a playlist", func() bool {
		_, err := os.Stat(playlist)
		return err == nil
	})
}

// packageFrozen writes what an encoder leaves behind that has crashed an hour ago: a live playlist that is too short
// for PlayFFmpeg.
func packageFrozen(t *testing.T, dir string) {
	harness.RunFFmpeg(t, dir, "-i", harness.ClipPath(), "-t", "1", "-c", "copy", "-hls_time", "1",
		"-hls_flags", "omit_endlist", "-hls_segment_filename", "old%d.ts", "show.m3u8")
	crashed := time.Now().Add(-time.Hour)
	proxytest.Must(t, os.Chtimes(filepath.Join(dir, "show.m3u8"), crashed, crashed))
}

// serveWithNginx serves dir until the test ends, and returns its URL.
func serveWithNginx(t *testing.T, dir string) string {
	addr := proxytest.ClosedAddr(t)
	config := proxytest.File(t, "nginx.conf", fmt.Appendf(nil, `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
	access_log off;
	client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	types { application/vnd.apple.mpegurl m3u8; video/mp2t ts; }
	server { listen %s; root %s; }
}
`, addr, dir))
	nginx := harness.FindProgram(t, "nginx", "nginx")
	proxytest.Start(t, exec.Command(nginx, "-e", "stderr", "-p", filepath.Dir(config), "-c", config))
	proxytest.WaitFor(t, "nginx listens", func() bool { return harness.Connect(addr) == nil })
	return "http://" + addr
}
