package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// playerPackages are the Debian packages of the real players.
const playerPackages = "ffmpeg gstreamer1.0-tools gstreamer1.0-plugins-good gstreamer1.0-plugins-bad gstreamer1.0-libav"

// gstElements checks for the GStreamer elements that the tests use.
var gstElements = sync.OnceValue(func() (err error) {
	for _, element := range []string{
		"playbin", "rtspsrc", "rtph264depay", "rtpmp4gdepay", "h264parse", "avdec_h264", "avdec_aac",
	} {
		err = errors.Join(err, exec.Command("gst-inspect-1.0", "--exists", element).Run())
	}
	return err
})

// NeedPlayer is like proxytest.Need, and also checks GStreamer's elements.
func NeedPlayer(t testing.TB, program string) {
	t.Helper()
	proxytest.Need(t, program, playerPackages)
	if program == "gst-launch-1.0" && gstElements() != nil {
		proxytest.Missing(t, "a part of GStreamer", playerPackages)
	}
}

// PlayFFmpeg decodes 3 s of a stream with ffmpeg. It returns an error for a warning or too few frames. transport is
// empty except for RTSP.
func PlayFFmpeg(t testing.TB, url, transport string) error {
	t.Helper()
	NeedPlayer(t, "ffmpeg")
	defer AcquirePlayerSlot()()
	ctx, cancel := context.WithTimeout(context.Background(), PlayerTimeout)
	defer cancel()
	args := []string{"-nostdin", "-v", "warning", "-i", url, "-t", "3", "-f", "framecrc", "-"}
	if transport != "" {
		args = append([]string{"-rtsp_transport", transport}, args...)
	}
	cmd := exec.CommandContext(ctx, "ffmpeg", args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil || stderr.Len() > 0 {
		return fmt.Errorf("ffmpeg: %v\n%s", err, stderr.String())
	}
	frames := CountFrames(out)
	if frames["0"] < 65 || frames["1"] < 125 {
		return fmt.Errorf("ffmpeg decoded %d video and %d audio frames in 3 s, want about 75 and 140",
			frames["0"], frames["1"])
	}
	return nil
}

// CountFrames counts the frames in ffmpeg's framecrc output, by stream index.
func CountFrames(framecrc []byte) map[string]int {
	frames := map[string]int{}
	for line := range strings.Lines(string(framecrc)) {
		track, _, _ := strings.Cut(line, ",")
		frames[track]++
	}
	return frames
}

// PlayGStreamer plays a stream in real time until it has rendered so many seconds of video and audio, and returns the
// player's failure. If meanwhile is not nil, it runs after the first second.
func PlayGStreamer(t testing.TB, url, transport string, seconds int, meanwhile func()) error {
	t.Helper()
	NeedGStreamer(t)
	defer AcquirePlayerSlot()()
	url = strings.Replace(url, "rtsp:", "rtsp"+transport[:1]+":", 1)
	cmd := exec.Command(Python, Script("gstplayer.py"), url, "play=1", fmt.Sprint("play=", seconds-1))
	player := proxytest.Start(t, cmd)
	if meanwhile != nil {
		proxytest.WaitFor(t, "one second of playback", func() bool {
			return strings.Contains(player.Output(), "finished play=1") || player.HasExited()
		})
		meanwhile()
	}
	if err := player.Wait(); err != nil {
		return fmt.Errorf("gstplayer.py: %w\n%s", err, Tail(player.Output()))
	}
	return nil
}

// Python is Debian's interpreter, because others lack the GStreamer bindings.
const Python = "/usr/bin/python3"

// gstForPython checks for the Python bindings and the GStreamer elements that the scripts use.
var gstForPython = sync.OnceValues(func() ([]byte, error) {
	return exec.Command(Python, "-c", `
import gi
gi.require_version("Gst", "1.0")
gi.require_version("GstRtspServer", "1.0")
from gi.repository import Gst, GstRtspServer
Gst.init(None)
elements = "openh264enc avenc_aac qtdemux rtph264pay rtpmp4gpay playbin rtspsrc avdec_h264 avdec_aac"
assert all(map(Gst.ElementFactory.find, elements.split()))
`).CombinedOutput()
})

// NeedGStreamer skips the test, or fails it in CI, if the Python scripts cannot run.
func NeedGStreamer(t testing.TB) {
	t.Helper()
	if out, err := gstForPython(); err != nil {
		t.Logf("%v\n%s", err, out)
		proxytest.Missing(t, "GStreamer for Python",
			playerPackages+" python3-gi gir1.2-gst-rtsp-server-1.0")
	}
}

// PacketTimes returns the DTS of each packet of a stream in a file.
func PacketTimes(t testing.TB, ctx context.Context, name, stream string) (times []time.Duration) {
	t.Helper()
	out, err := exec.CommandContext(ctx, "ffprobe", "-v", "error", "-select_streams", stream, "-show_entries",
		"packet=dts_time", "-of", "csv=p=0", name).Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Fields(string(out)) {
		if s, err := strconv.ParseFloat(strings.Trim(line, ","), 64); err == nil {
			times = append(times, time.Duration(s*float64(time.Second)))
		}
	}
	if len(times) < 75 {
		t.Fatalf("%d packets in stream %s", len(times), stream)
	}
	return times
}
