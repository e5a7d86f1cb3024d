//go:build e2e

package media

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A new viewer gets the current GOP with compressed timestamps, so a player that honors them starts at once and is then
// at the live edge.
func TestFastStartReachesLiveEdge(t *testing.T) {
	harness.NeedPlayer(t, "gst-launch-1.0")
	t.Parallel()
	n, _ := harness.StartEdge(t)
	url := "rtsp://" + n.Front.RTSPAddr().String() + harness.LivePath
	for i := range 10 { // retry if it joined right at a keyframe; 7 more frames shift the next join within the GOP
		frames := 40 + 7*i
		times, err := presentationTimes(url, frames)
		proxytest.Must(t, err)
		burst := 0
		for burst < len(times) && times[burst] < 30*time.Millisecond {
			burst++
		}
		if burst < 5 || len(times) < frames {
			continue
		}
		last := len(times) - 1
		late := times[last] - time.Duration(last-burst+1)*40*time.Millisecond
		t.Logf("%d frames at once, then %v behind", burst, late)
		if late > 100*time.Millisecond {
			t.Errorf("%v behind the live edge after a burst of %d frames", late, burst)
		}
		return
	}
	t.Fatal("the player never joined in the middle of a GOP")
}

// presentationTimes plays some frames with GStreamer, and returns their PTS relative to the first. It uses only the
// stream's clock, so machine load does not matter.
func presentationTimes(url string, frames int) (at []time.Duration, err error) {
	defer harness.AcquirePlayerSlot()()
	ctx, cancel := context.WithTimeout(context.Background(), harness.PlayerTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "gst-launch-1.0", "-v", "rtspsrc", "location="+url, "latency=0",
		"buffer-mode=none", "protocols=tcp", "name=s",
		"s.", "!", "application/x-rtp,media=video", "!", "rtph264depay", "!", "h264parse", "!", "avdec_h264",
		"max-threads=1", "!",
		"fakesink", "sync=false", "silent=false", fmt.Sprintf("num-buffers=%d", frames)).CombinedOutput()
	for _, m := range regexp.MustCompile(`chain.*pts: 0:00:(\d+\.\d+)`).FindAllSubmatch(out, -1) {
		s, _ := strconv.ParseFloat(string(m[1]), 64)
		at = append(at, time.Duration(s*float64(time.Second)))
	}
	if err != nil && len(at) < frames { // after its last frame, rtspsrc may fail on a PAUSE that it has interrupted
		return nil, fmt.Errorf("gst-launch-1.0: %w after %d frames\n%s", err, len(at), out[max(0, len(out)-1000):])
	}
	return at, nil
}
