//go:build e2e

package media

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// publishUntilLive starts an encoder, and waits until its stream is live. It returns an error if the encoder ends
// first, as one does that a pause of the machine has made time out.
func publishUntilLive(t testing.TB, n *edge.Node, path string, cmd *exec.Cmd) error {
	t.Helper()
	p := proxytest.Start(t, cmd)
	proxytest.WaitFor(t, path+" is live", func() bool { return isLive(t, n, path) || p.HasExited() })
	if p.HasExited() {
		return fmt.Errorf("%s has ended:\n%s", cmd.Path, harness.Tail(p.Output()))
	}
	return nil
}

// loopWithFFmpeg returns the command that sends a file to url in real time, again and again.
func loopWithFFmpeg(program, file, url string, more ...string) *exec.Cmd {
	args := []string{"-nostdin", "-v", "warning", "-re", "-stream_loop", "-1", "-i", file, "-c", "copy"}
	return exec.Command(program, append(append(args, more...), "-f", "flv", url)...)
}

//e2e:batched
func TestRTMPPublishers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-stream_loop", "15", "-i", harness.ClipPath(), "-c", "copy", "clip.flv")
	clip := filepath.Join(dir, "clip.flv")
	flags, ca := rtmpFlags(t)
	n := harness.StartNode(t, append(flags, "-publish", "/live/")...)
	rtsp := "rtsp://" + n.Front.RTSPAddr().String()
	// The timestamps pass 24 bits after a second. A second edge gets the stream as a push, also over TLS.
	t.Run("ffmpeg", func(t *testing.T) {
		t.Parallel()
		first := harness.StartNode(t, append(flags, "-publish", "/in/",
			"-push", "/in/cam="+rtmpURL(n, "rtmps", "/live/pushed#ca="+ca))...)
		cmd := loopWithFFmpeg("ffmpeg", clip, rtmpURL(first, "rtmps", "/in/cam"), "-output_ts_offset", "16776")
		proxytest.Must(t, publishUntilLive(t, n, "/live/pushed", cmd))
		proxytest.Must(t, harness.PlayFFmpeg(t, rtmpURL(n, "rtmp", "/live/pushed"), ""))
	})
	t.Run("GStreamer", func(t *testing.T) {
		t.Parallel()
		harness.NeedPlayer(t, "gst-launch-1.0")
		cmd := exec.Command("gst-launch-1.0", strings.Fields("filesrc location="+clip+" ! flvdemux name=d "+
			"flvmux name=m streamable=true ! rtmp2sink location="+rtmpURL(n, "rtmp", "/live/gst")+
			" d.video ! queue ! h264parse ! m. d.audio ! queue ! aacparse ! m.")...)
		proxytest.Must(t, publishUntilLive(t, n, "/live/gst", cmd))
		proxytest.Must(t, harness.PlayFFmpeg(t, rtsp+"/live/gst", "tcp"))
	})
	t.Run("refused", func(t *testing.T) {
		t.Parallel()
		out, err := loopWithFFmpeg("ffmpeg", clip, rtmpURL(n, "rtmp", "/other/cam")).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "Server error: ") {
			t.Errorf("ffmpeg: %v\n%s", err, out)
		}
	})
}

// An RTMP viewer stays, with rising timestamps, when the primary encoder is killed and when its successor freezes.
//
//e2e:batched
func TestRTMPBackup(t *testing.T) {
	t.Parallel()
	flags, _ := rtmpFlags(t)
	n := harness.StartNode(t, append(flags, "-publish", "/live/", "-splitter.reconnect-timeout", "10m",
		"-splitter.failback", "100ms")...)
	addr := n.Front.Addr("rtmp").String()
	publish := func(name string, mark byte) (c *harness.RTMPClient, freeze func()) {
		c = harness.DialRTMP(t, addr, "publish", name)
		return c, proxytest.Go(t, func(ctx context.Context) { c.SendFrames(ctx, mark, func() bool { return false }) })
	}
	primary, _ := publish("a", 'p')
	publish("a?backup=1", 'b')
	waitForAdmin(t, n, "/api/v1/publishers", `"standby"`)
	waitForAdmin(t, n, "/api/v1/publishers", `"active"`)
	viewer, last := harness.DialRTMP(t, addr, "play", "a"), time.Duration(-1)
	waitFor := func(mark byte, limit time.Duration) {
		t.Helper()
		began := time.Now()
		for shown := byte(0); shown != mark; {
			f := viewer.Frame(t)
			if f.DTS <= last || time.Since(began) > proxytest.Timeout {
				t.Fatalf("waiting for %c: a frame at %v follows one at %v", mark, f.DTS, last)
			}
			shown, last = f.AU[len(f.AU)-1], f.DTS
		}
		took := time.Since(began)
		if t.Logf("%c after %v", mark, took); *harness.Strict && took > limit {
			t.Errorf("want at most %v", limit)
		}
	}
	waitFor('p', time.Minute)
	primary.Conn.Close()
	waitFor('b', 500*time.Millisecond)
	proxytest.WaitFor(t, "the primary has left", func() bool {
		return !strings.Contains(adminText(t, n, "/api/v1/publishers"), `"primary"`)
	})
	_, freeze := publish("a", 'q')
	waitFor('q', time.Minute)
	freeze()
	waitFor('b', 2*time.Second)
}

// Audio that starts late joins the stream, and the encoder stays connected.
//
//e2e:batched
func TestRTMPLateAudio(t *testing.T) {
	t.Parallel()
	flags, _ := rtmpFlags(t)
	n := harness.StartNode(t, append(flags, "-publish", "/live/", "-splitter.reconnect-timeout", "10m")...)
	var hasAudio atomic.Bool
	c := harness.DialRTMP(t, n.Front.Addr("rtmp").String(), "publish", "a")
	proxytest.Go(t, func(ctx context.Context) { c.SendFrames(ctx, 'p', hasAudio.Load) })
	waitForAdmin(t, n, "/api/v1/streams/live/a", "H.264")
	hasAudio.Store(true)
	waitForAdmin(t, n, "/api/v1/streams/live/a", "G.711")
}

func waitForAdmin(t *testing.T, n *edge.Node, path, text string) {
	t.Helper()
	proxytest.WaitFor(t, path+" has "+text, func() bool { return strings.Contains(adminText(t, n, path), text) })
}
