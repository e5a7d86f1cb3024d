//go:build e2e

package multicast

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// VLC and GStreamer play every output that they support for 20 s, through a 3 s outage of the origin. Cheaper tests
// cover ffmpeg.
func TestAllOutputsSurviveOutage(t *testing.T) {
	if !*harness.Strict {
		t.Skip("only with -strict")
	}
	proxytest.Need(t, "cvlc", "vlc-bin vlc-plugin-base")
	harness.NeedGStreamer(t)
	const live = "10.77.0.2:8080/live/clock"
	vlc := map[string]string{
		"vlc1": "udp://@239.20.1.1:5004", "vlc2": "rtp://@239.20.1.2:5006", "vlc3": "udp://@:5010",
		"vlc4": "http://" + live + ".ts", "vlc5": "http://" + live + ".aac",
	}
	gst := map[string]string{
		"gst1": "udp://239.20.1.1:5004", "gst2": "rtspt://10.77.0.2:8554/live/clock",
		"gst3": "rtspu://10.77.0.2:8554/live/clock", "gst4": "http://" + live + ".ts",
	}
	l := harness.NewLAN(t, "origin", "edge", "vlc1", "vlc2", "vlc3", "vlc4", "vlc5", "gst1", "gst2", "gst3", "gst4")
	l.EnableMulticast()
	edge, origin := l.Hosts["edge"], l.Hosts["origin"].StartOrigin()
	edge.StartEdge(nil, "-origin", "rtsp://"+l.Hosts["origin"].Addr, "-splitter.multicast", "239.21.0.0/16",
		"-push",
		"/live/clock=udp://239.20.1.1:5004,/live/clock=rtp://239.20.1.2:5006#rate=2M,"+
			"/live/clock=udp://10.77.0.255:5010#broadcast")
	proxytest.WaitFor(t, "the feed is up", func() bool {
		feeds := edge.Status().Splitter.Feeds
		return len(feeds) == 1 && feeds[0].State == "up"
	})

	dir, err := os.MkdirTemp("", "vlc") // writable for VLC, which runs as an unprivileged user
	proxytest.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	proxytest.Must(t, os.Chmod(dir, 0o777)) //nolint:gosec // intended
	players := map[string]*proxytest.Process{}
	for name, url := range vlc {
		players[name] = l.Hosts[name].Start("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env",
			"HOME=/nonexistent",
			"cvlc", "--quiet", url, "--sout", "#std{access=file,mux=ts,dst="+filepath.Join(dir, name)+"}", "vlc://quit")
	}
	for name, url := range gst {
		players[name] = l.Hosts[name].Start(harness.Python, harness.Script("gstplayer.py"), url, "play=20")
	}
	<-time.After(10 * time.Second)
	origin.Die()
	<-time.After(3 * time.Second)
	l.Hosts["origin"].Run(func() { proxytest.Must(t, origin.Revive()) })
	for name, url := range gst {
		if err := players[name].Wait(); err != nil || !strings.Contains(players[name].Output(), `"lost": 0`) {
			t.Errorf("GStreamer, %s: %v, %s", url, err, players[name].Output())
		}
	}
	<-time.After(5 * time.Second) // VLC starts later and lags
	for name, url := range vlc {
		if players[name].HasExited() {
			t.Errorf("VLC, %s: exited", url)
		}
		players[name].Kill()
		out, err := exec.Command("ffprobe", "-v", "fatal", "-show_entries", "packet=stream_index", "-select_streams",
			"a", "-of", "csv=p=0", filepath.Join(dir, name)).Output()
		if n := strings.Count(string(out), "\n"); err != nil || n < 20*48000/1024 {
			t.Errorf("VLC, %s: %v, %d audio frames", url, err, n)
		}
	}
}
