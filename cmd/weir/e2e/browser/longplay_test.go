//go:build e2e

package browser

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// playDuration is one minute in tier 3.
var playDuration = flag.Duration("play", 0, "TestLongPlayback: `duration` per player; 0 skips the test")

// playbackStatsScript adds the statistics of live.html to the edge's own player page.
const playbackStatsScript = `(() => {
	const v = document.querySelector('video');
	if (!v) return false; // it is being loaded
	const p = { first: performance.now(), last: 0, gap: 0, stalls: 0 };
	const picture = now => {
		if (now > p.first + 5000) p.gap = Math.max(p.gap, now - p.last);
		p.last = now;
		v.requestVideoFrameCallback(picture);
	};
	v.requestVideoFrameCallback(picture);
	v.addEventListener('waiting', () => p.stalls++);
	window.look = () => [{ ...p, time: v.currentTime,
		behind: v.buffered.length ? v.buffered.end(v.buffered.length - 1) - v.currentTime : 99,
		frames: v.getVideoPlaybackQuality().totalVideoFrames, width: v.videoWidth }];
	return true;
})()`

// loadAverage describes the system's load average, for failure messages.
func loadAverage() string {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "unknown"
	}
	return fmt.Sprintf("%s on %d processors", strings.Join(strings.Fields(string(b))[:2], ", "), runtime.NumCPU())
}

// The edge's page, hls.js, Shaka, dash.js and ffmpeg each play a live stream for -play without stalling.
func TestLongPlayback(t *testing.T) {
	if *playDuration == 0 {
		t.Skip("needs -play 1m and an idle machine")
	}
	needBrowser(t, "shaka-player.compiled.js")
	n, _ := harness.StartEdge(t, "-http", "127.0.0.1:0")
	base := "http://" + n.Front.HTTPAddr().String() + harness.LivePath
	f := func(name string, behind float64, open func(t *testing.T) *tab) {
		t.Run(name, func(t *testing.T) {
			page := open(t)
			var now []liveReport
			proxytest.WaitFor(t, "video", func() bool {
				page.eval("window.look ? look() : null", &now)
				return len(now) == 1 && now[0].Frames > 10
			})
			from := now[0].Frames
			<-time.After(*playDuration)
			page.eval("look()", &now)
			page.screenshot("long-" + name)
			r := now[0]
			t.Logf("%+v; load %s", r, loadAverage())
			if want := int(playDuration.Seconds() * 25 * 0.97); r.Frames-from < want || r.Gap > 500 ||
				r.Behind > behind || r.Width != 640 {
				t.Errorf("%d frames, want %d; longest gap %.0f ms, want at most 500; latency %.1f s, want at most "+
					"%.1f. These limits need an idle machine; the load is %s",
					r.Frames-from, want, r.Gap, r.Behind, behind, loadAverage())
			}
		})
	}
	f("page", 0.5, func(t *testing.T) *tab {
		page := openTab(t, base+"/?latency")
		proxytest.WaitFor(t, "the page", func() (ready bool) {
			page.eval(playbackStatsScript, &ready)
			return ready
		})
		return page
	})
	for _, p := range []struct {
		name, src string
		behind    float64 // maximum latency in seconds
	}{{"hls", "/index.m3u8", 1.5}, {"shaka", "/plain.m3u8", 12}, {"dash", "/manifest.mpd", 8}} {
		f(p.name, p.behind, func(t *testing.T) *tab { return openLivePlayers(t, p.name+" "+base+p.src) })
	}
	t.Run("ffmpeg", func(t *testing.T) {
		seconds := strconv.Itoa(int(playDuration.Seconds()))
		out, err := exec.CommandContext(t.Context(), "ffmpeg", "-v", "error", "-i", base+"/index.m3u8", "-t", seconds,
			"-f", "null", "-").CombinedOutput()
		if err != nil || len(out) > 0 {
			t.Errorf("%v\n%s", err, out)
		}
	})
}

// Twenty players in one browser recover on their own after their only origin was down.
func TestLongPlaybackWallSurvivesOutage(t *testing.T) {
	if *playDuration == 0 {
		t.Skip("needs -play and an idle machine")
	}
	proxytest.Need(t, chromium, chromium)
	const frames = 20
	origin := edgetest.Origin(t, origintest.Options{Clip: encodeClip(t, t.TempDir(), "160x90", "60k", 50)})
	page, _ := openWall(t, origin, frames)
	var shown []int
	look := func() {
		page.eval(`[...document.querySelectorAll('iframe')].map(f => f.contentDocument.querySelector('video'))
			.map(v => v ? v.getVideoPlaybackQuality().totalVideoFrames : 0)`, &shown)
	}
	allPlay := func(what string, from []int) {
		t.Helper()
		proxytest.WaitFor(t, what, func() bool {
			look()
			on := 0
			for i, k := range shown {
				if k > from[i]+25 {
					on++
				}
			}
			return on == frames
		})
	}
	allPlay("video in every player", make([]int, frames))
	origin.Die()
	<-time.After(3 * time.Second)
	look()
	from := slices.Clone(shown)
	proxytest.Must(t, origin.Revive())
	allPlay("every player to resume", from)
	page.screenshot("wall20")
}
