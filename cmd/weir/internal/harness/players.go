package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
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

// PlayGStreamer plays an RTSP stream in real time until it has rendered the given numbers of video and audio frames,
// and returns the player's failure. If meanwhile is not nil, it runs during playback with a function that returns the
// video frames so far.
func PlayGStreamer(
	t testing.TB, url, transport string, frames, audioFrames int, meanwhile func(rendered func() int),
) error {
	t.Helper()
	NeedPlayer(t, "gst-launch-1.0")
	defer AcquirePlayerSlot()()
	ctx, cancel := context.WithTimeout(context.Background(), PlayerTimeout)
	defer cancel()
	// playbin links rtspsrc's pads as they appear; gst-launch's own linking of two branches is racy. The schemes rtspt,
	// rtspu and rtsph select the transport.
	cmd := exec.CommandContext(ctx, "gst-launch-1.0", "-v", "playbin",
		"uri="+strings.Replace(url, "rtsp:", "rtsp"+transport[:1]+":", 1),
		"video-sink=fakesink name=video sync=true silent=false",
		"audio-sink=fakesink name=audio sync=true silent=false")
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = proxytest.Timeout
	out := &renderedFrameCounter{wantVideo: frames, wantAudio: audioFrames, stop: cancel}
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if meanwhile != nil {
		meanwhile(out.count)
	}
	if err := cmd.Wait(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("gst-launch-1.0: %v", err)
	}
	text := out.text.String()
	if m := regexp.MustCompile(`(?m)^(ERROR|WARNING).*`).FindString(text); m != "" {
		return fmt.Errorf("gst-launch-1.0: %s\n%s", m, Tail(text))
	}
	if out.video < frames || out.audio < audioFrames {
		return fmt.Errorf("%d video and %d audio frames, want %d and %d:\n%s", out.video, out.audio, frames,
			audioFrames, Tail(renderedLine.ReplaceAllString(text, "")))
	}
	return nil
}

// These strings appear in the output of gst-launch-1.0 -v for each rendered buffer.
const (
	renderedVideo = "GstFakeSink:video: last-message = chain"
	renderedAudio = "GstFakeSink:audio: last-message = chain"
)

var renderedLine = regexp.MustCompile(`.*last-message = chain.*\n`)

// A renderedFrameCounter collects gst-launch-1.0's output, and calls stop once enough frames have been rendered.
type renderedFrameCounter struct {
	wantVideo, wantAudio int
	stop                 func()

	mu           sync.Mutex
	text         bytes.Buffer
	counted      int // length of the prefix of text that has been counted
	video, audio int
}

// count returns the number of video frames so far.
func (c *renderedFrameCounter) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.video
}

func (c *renderedFrameCounter) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.text.Write(b)
	lines := c.text.Bytes()[c.counted:]
	lines = lines[:bytes.LastIndexByte(lines, '\n')+1]
	c.counted += len(lines)
	c.video += bytes.Count(lines, []byte(renderedVideo))
	c.audio += bytes.Count(lines, []byte(renderedAudio))
	if c.video >= c.wantVideo && c.audio >= c.wantAudio || c.lacksTrack() {
		c.stop()
	}
	return len(b), nil
}

// lacksTrack reports whether one track has played for a long time without the other. On a busy machine, playbin may
// link the second track seconds late or never.
func (c *renderedFrameCounter) lacksTrack() bool {
	return c.video == 0 && c.audio > 5*c.wantAudio || c.audio == 0 && c.video > 5*c.wantVideo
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
