//go:build e2e

package browser

import (
	"fmt"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// The page of a VOD ladder has a quality menu that is operated by keyboard. TestLadder measures the switches.
func TestPageQualityMenu(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	dir := t.TempDir()
	for _, height := range []int{72, 36} {
		harness.RunFFmpeg(t, dir, "-f", "lavfi", "-i", fmt.Sprintf("testsrc=s=%dx%d:r=5:d=300", height*16/9, height),
			"-g", "5", "-preset", "ultrafast", "-pix_fmt", "yuv420p", fmt.Sprintf("movie_%d.mp4", height))
	}
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "",
		"-vod", "/movie=file://"+dir+"/movie_{72,36}.mp4")
	page := openTab(t, "http://"+n.Front.HTTPAddr().String()+"/movie/")
	page.waitUntil(`[...quality.options].map(o => o.text).join() === 'Auto,72p,36p'`)
	page.eval("document.querySelector('video').playbackRate = 4, play.click(), quality.focus(), true", new(bool))
	page.pressKey("End", 35)
	page.waitUntil(`document.querySelector('video').videoHeight === 36`)
	page.pressKey("ArrowUp", 38)
	page.waitUntil(`document.querySelector('video').videoHeight === 72`)
	page.emulate(360, "dark")
	page.audit("the player with a quality menu")
	page.screenshot("quality")
}

// The page passes the scenarios of TestLadder with VOD too.
func TestLadderOfFiles(t *testing.T) {
	if *switchDuration == 0 {
		t.Skip("needs -abr 2m and an idle machine")
	}
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	source := ladderSources[0]
	dir := source.encode(t)
	for _, e := range source.renditions {
		harness.RunFFmpeg(t, dir, "-stream_loop", "40", "-i", fmt.Sprint(e.height, ".ts"), "-an", "-c", "copy",
			fmt.Sprint(e.height, ".mp4"))
	}
	scenarios := map[string]func(*ladderRun){"switch": (*ladderRun).forceSwitches, "narrow": (*ladderRun).narrowLine}
	for name, run := range scenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := &ladderRun{T: t, renditions: source.renditions, player: ladderPlayers[len(ladderPlayers)-1]}
			r.line.edges = append(r.line.edges, harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "",
				"-vod", "/movie=file://"+dir+"/{180,144,72}.mp4"))
			r.tab = openTab(t, r.line.serve(t)+"/movie/")
			r.tab.waitUntil("document.querySelector('video').readyState > 2")
			r.tab.eval("play.click();\n"+ladderScript, new(bool))
			r.awaitSteady("the start", r.best())
			run(r)
		})
	}
}
