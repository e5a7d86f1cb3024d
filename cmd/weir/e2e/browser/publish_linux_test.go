//go:build e2e

package browser

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// longestPauseScript returns the longest time between two presented frames since its last call, and their number.
const longestPauseScript = `(() => {
	const v = document.querySelector('video');
	if (!v) return null;
	if (!window.pauses) {
		window.pauses = {Longest: 0, Frames: 0};
		let last;
		v.requestVideoFrameCallback(function onFrame(now) {
			pauses.Longest = Math.max(pauses.Longest, (now - (last ?? now)) / 1000);
			pauses.Frames++;
			last = now;
			v.requestVideoFrameCallback(onFrame);
		});
	}
	const result = {...pauses};
	Object.assign(pauses, {Longest: 0, Frames: 0});
	return result;
})()`

// The player page goes on with the backup encoder, on the same connection. The test is only about wall-clock limits.
func TestPageSurvivesLossOfPrimary(t *testing.T) {
	if !*harness.Strict {
		t.Skip("needs -strict")
	}
	proxytest.Need(t, chromium, chromium)
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-stream_loop", "15", "-i", harness.ClipPath(), "-c", "copy", "clip.mp4")
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-publish", "/live/", "-splitter.failback", "1s")
	publish := func(query, state string) *proxytest.Process {
		p := proxytest.Start(t, exec.Command("ffmpeg", "-nostdin", "-re", "-i", filepath.Join(dir, "clip.mp4"), "-c",
			"copy", "-f", "rtsp", "rtsp://"+n.Front.RTSPAddr().String()+"/live/a"+query))
		proxytest.WaitFor(t, state, func() bool {
			ok, _ := harness.ResponseContains("http://"+n.Admin.Addr().String()+"/api/v1/publishers", "200", state)
			return ok
		})
		return p
	}
	const primaryIsActive = `"role":"primary","state":"active"`
	primary := publish("", primaryIsActive)
	publish("?backup=1", `"state":"standby"`)
	page := openTab(t, "http://"+n.Front.HTTPAddr().String()+"/live/a/")
	longestPause := func() (longest float64) {
		frames := 0
		proxytest.WaitFor(t, "three seconds of video", func() bool {
			var got struct{ Longest, Frames float64 }
			page.eval(longestPauseScript, &got)
			longest, frames = max(longest, got.Longest), frames+int(got.Frames)
			return frames > 75
		})
		return longest
	}
	longestPause()
	viewer := harness.OnlyFeed(n).Viewers[0].Address
	want := func(what string, limit float64) {
		pause := longestPause()
		if t.Logf("%s: paused for %.2f s", what, pause); pause > limit {
			t.Errorf("want at most %v s", limit)
		}
	}
	primary.Kill()
	want("killed", 0.5)
	primary = publish("", primaryIsActive)
	want("returned", 0.5)
	primary.Signal(syscall.SIGSTOP)
	defer primary.Kill() // it would not react to the interrupt at the end of the test
	want("frozen", 2)
	if now := harness.OnlyFeed(n).Viewers; len(now) != 1 || now[0].Address != viewer {
		t.Errorf("the page has reconnected: %+v", now)
	}
}
