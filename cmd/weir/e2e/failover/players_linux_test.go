//go:build e2e

package failover

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// Through origin failures, ffmpeg's recordings stay playable with monotonic timestamps, and GStreamer over UDP
// continues. Only tier 3 runs this, because it is long and real players fail on a busy machine.
func TestPlayersSurviveKilledOrigins(t *testing.T) {
	if !*harness.Strict {
		t.Skip("only with -strict")
	}
	harness.NeedPlayer(t, "ffmpeg")
	harness.NeedPlayer(t, "gst-launch-1.0")
	t.Parallel() // mostly idle
	r := newTestbed(t, viewerMix{wholeFrames: true})
	recordings := []*recording{
		r.record(r.split, "tcp", "mkv"), r.record(r.split, "udp", "mp4"), r.record(r.relay, "tcp", "mp4"),
		r.record(r.relay, "udp", "mkv"),
	}
	players := []*gstPlayer{r.startGStreamer(r.split), r.startGStreamer(r.relay)}
	for _, rec := range recordings {
		proxytest.WaitFor(t, "ffmpeg records", func() bool { return rec.size() > 100<<10 || rec.HasExited() })
	}
	for _, s := range players {
		s.waitForFrames(50)
	}
	for n, f := range []fault{crash, crash, linkDown, freeze} {
		r.injectFault(f, n%2)
		for _, s := range players {
			s.waitForFrames(25)
		}
		for _, rec := range recordings {
			rec.waitForGrowth()
		}
	}
	for _, s := range players {
		s.check()
	}
	for _, rec := range recordings {
		rec.check()
	}
}

// A recording is an ffmpeg process that records a live stream to a file.
type recording struct {
	*proxytest.Process
	t    testing.TB
	name string
	from time.Time
}

func (r *testbed) record(h *harness.Host, transport, container string) *recording {
	rec := &recording{t: r.T, name: filepath.Join(r.T.TempDir(), "recording."+container), from: time.Now()}
	rec.Process = r.viewers.Start("ffmpeg", "-nostdin", "-v", "warning", "-rtsp_transport", transport, "-i",
		"rtsp://"+h.Addr+":8554/live/clock",
		"-c", "copy", "-flush_packets", "1", rec.name)
	return rec
}

func (rec *recording) size() int64 {
	info, err := os.Stat(rec.name)
	if err != nil {
		return 0
	}
	return info.Size()
}

// waitForGrowth waits until the file has grown by 50 KiB.
func (rec *recording) waitForGrowth() {
	rec.t.Helper()
	before := rec.size()
	proxytest.WaitFor(rec.t, "ffmpeg records on", func() bool { return rec.size() > before+50<<10 || rec.HasExited() })
}

// nonMonotonicPattern matches ffmpeg's warning about non-monotonic DTS.
var nonMonotonicPattern = regexp.MustCompile(`previous: (\d+), current: (\d+)`)

func (rec *recording) check() {
	t := rec.t
	t.Helper()
	took := time.Since(rec.from)
	if rec.HasExited() {
		t.Errorf("ffmpeg exited:\n%s", rec.Output())
		return
	}
	rec.Signal(os.Interrupt)
	rec.Wait() //nolint:errcheck // it was interrupted
	// ffmpeg also warns of equal timestamps in the initial burst, which is not a fault.
	for _, m := range nonMonotonicPattern.FindAllStringSubmatch(rec.Output(), -1) {
		before, _ := strconv.Atoi(m[1])
		if now, _ := strconv.Atoi(m[2]); now < before {
			t.Errorf("ffmpeg records %s: %s", rec.name, m[0])
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	// setpts keeps the null muxer from reporting those too. The order is checked below.
	out, err := exec.CommandContext(ctx, "ffmpeg", "-nostdin", "-v", "error", "-i", rec.name, "-vf", "setpts=N",
		"-vsync", "passthrough", "-enc_time_base", "-1", "-f", "null", "-").CombinedOutput()
	if err != nil || len(out) > 0 {
		t.Errorf("%s does not play: %v\n%s", rec.name, err, harness.Tail(string(out)))
	}
	for _, stream := range []string{"v", "a"} {
		times := harness.PacketTimes(t, ctx, rec.name, stream)
		for i := range times[1:] {
			if times[i+1] < times[i] {
				t.Errorf("%s: stream %s goes back from %v to %v", rec.name, stream, times[i], times[i+1])
			}
		}
		length := times[len(times)-1] - times[0]
		t.Logf("%s: stream %s has %d packets in %v of %v", filepath.Base(rec.name), stream, len(times), length, took)
		if *harness.Strict && length < took-5*time.Second {
			t.Errorf("%s: stream %s is %v long, of %v", rec.name, stream, length, took)
		}
	}
}

// A gstPlayer is a GStreamer process that plays a live stream over UDP.
type gstPlayer struct {
	*proxytest.Process
	t testing.TB
}

func (r *testbed) startGStreamer(h *harness.Host) *gstPlayer {
	return &gstPlayer{r.viewers.Start("gst-launch-1.0", "-v", "playbin", "uri=rtspu://"+h.Addr+":8554/live/clock",
		"video-sink=fakesink name=video sync=true silent=false",
		"audio-sink=fakesink name=audio sync=true silent=false"), r.T}
}

// renderedPattern matches the PTS of a rendered video or audio buffer.
var renderedPattern = regexp.MustCompile(`GstFakeSink:(video|audio): last-message = chain.*? pts: (\d+):(\d+):([\d.]+)`)

// positions returns the latest rendered video and audio PTS in seconds. It sleeps 100 ms to limit polling.
func (s *gstPlayer) positions() (video, audio float64) {
	<-time.After(100 * time.Millisecond)
	for _, m := range renderedPattern.FindAllStringSubmatch(harness.Tail(s.Output()), -1) {
		var hours, minutes, seconds float64
		fmt.Sscan(m[2]+" "+m[3]+" "+m[4], &hours, &minutes, &seconds) //nolint:errcheck // the pattern matched digits
		if at := hours*3600 + minutes*60 + seconds; m[1] == "video" {
			video = at
		} else {
			audio = at
		}
	}
	return video, audio
}

// waitForFrames waits until n more video frames, and as much audio, have been rendered.
func (s *gstPlayer) waitForFrames(n int) {
	s.t.Helper()
	v, a := s.positions()
	length := float64(n) / 25
	proxytest.WaitFor(s.t, "GStreamer to render video and audio", func() bool {
		video, audio := s.positions()
		return video >= v+length && audio >= a+length || s.HasExited()
	})
}

func (s *gstPlayer) check() {
	s.t.Helper()
	text := s.Output()
	if m := regexp.MustCompile(`(?m)^(ERROR|WARNING).*`).FindString(text); m != "" || s.HasExited() {
		s.t.Errorf("gst-launch-1.0 ended: %v, %s\n%s", s.HasExited(), m, harness.Tail(text))
	}
	v, a := s.positions()
	s.t.Logf("GStreamer rendered video up to %.1f s and audio up to %.1f s", v, a)
}
