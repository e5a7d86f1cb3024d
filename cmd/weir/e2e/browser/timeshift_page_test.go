//go:build e2e

package browser

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

var testsPast = flag.Bool("past", false, "run the time-shift tests of the page, which need an idle machine")

func needPast(t *testing.T) {
	if !*testsPast {
		t.Skip("needs -past and an idle machine")
	}
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
}

const clockGOP = 1.0 // seconds

// publishClock publishes video whose 16 columns show in binary when it was encoded, in tenths of a Unix second.
func publishClock(t *testing.T, url string, height int, gop float64) *proxytest.Process {
	return proxytest.Start(t, exec.Command("ffmpeg", strings.Fields(fmt.Sprintf("-nostdin -v warning -f lavfi -i "+
		`color=s=16x2:r=10,format=gray,realtime,setpts=RTCTIME/1e6/TB,geq=255*mod(floor(T*10/2^X)\,2),`+
		"setpts=N,setsar=0 -f lavfi -i sine -s %dx%d -sws_flags neighbor -c:v libx264 -preset ultrafast "+
		"-tune zerolatency -pix_fmt yuv420p -g %g -c:a aac -f flv %s", height*16/9, height, 10*gop, url))...))
}

// clockScript keeps the Unix times that the frames of publishClock show, in window.shown.
const clockScript = `window.shown = [];
	addEventListener('DOMContentLoaded', () => {
		const video = document.querySelector('video'), canvas = new OffscreenCanvas(16, 1).getContext('2d');
		const onFrame = () => {
			canvas.drawImage(video, 0, 0, 16, 1);
			const row = canvas.getImageData(0, 0, 16, 1).data, latest = Math.floor(Date.now() / 100) + 10;
			let tenths = 0;
			for (let i = 0; i < 16; i++) tenths |= (row[4 * i] > 127) << i;
			shown.push((latest - (latest - tenths) % 65536) / 10);
			video.requestVideoFrameCallback(onFrame);
		};
		video.requestVideoFrameCallback(onFrame);
	})`

func unixNow() float64 { return float64(time.Now().UnixMilli()) / 1000 }

// A clockPage shows the stream of publishClock.
type clockPage struct{ *tab }

// lastShown returns the time in the latest frame.
func (p clockPage) lastShown() (at float64) {
	p.waitUntil("shown.length")
	p.eval("shown.at(-1)", &at)
	return at
}

// wantNext checks the first frame after an action.
func (p clockPage) wantNext(what string, at float64, action func()) {
	p.t.Helper()
	p.eval("shown = [], true", new(bool))
	action()
	var first float64
	p.waitUntil("shown.length")
	p.eval("shown[0]", &first)
	p.t.Logf("%s: the first frame is off by %+.1f s", what, first-at)
	if math.Abs(first-at) > clockGOP {
		p.t.Errorf("%s: want at most one GOP", what)
	}
}

func (p clockPage) awaitState(state string) {
	p.t.Helper()
	p.waitUntil(fmt.Sprintf("state.textContent === %q", state))
}

// awaitRecording waits until a stream has the given number of ranges, and the last has some length.
func awaitRecording(t *testing.T, url string, count int, seconds float64) []struct{ Start, End float64 } {
	var all struct {
		Ranges []struct{ Start, End float64 }
	}
	proxytest.WaitFor(t, "the recording", func() bool {
		res, err := http.Get(url + "timeshift.json")
		proxytest.Must(t, err)
		defer res.Body.Close()
		proxytest.Must(t, json.NewDecoder(res.Body).Decode(&all))
		return len(all.Ranges) == count && all.Ranges[count-1].End > all.Ranges[count-1].Start+seconds
	})
	return all.Ranges
}

func startRecordingEdge(t *testing.T, flags ...string) (httpURL, rtmpURL string) {
	n := harness.StartNode(t, append(flags, "-http", "127.0.0.1:0", "-rtmp", "127.0.0.1:0", "-splitter.udp", "",
		"-timeshift", "/tv/=10m", "-timeshift.dir", t.TempDir())...)
	return fmt.Sprintf("http://%s/tv/one/", n.Front.HTTPAddr()), fmt.Sprintf("rtmp://%s/tv/one", n.Front.Addr("rtmp"))
}

// The page starts at a time, skips a gap, holds its position in a pause, marks a clip, and plays without the source.
func TestPagePlaysThePast(t *testing.T) {
	needPast(t)
	url, rtmp := startRecordingEdge(t, "-publish", "/tv/")
	encoder := publishClock(t, rtmp, 72, clockGOP)
	page := clockPage{openTab(t, "about:blank")}
	page.call("Page.enable", nil, new(any))
	page.call("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": clockScript}, new(any))
	page.navigate(url)
	awaitRecording(t, url, 1, 9)
	encoder.Kill()
	page.navigate(url) // a late viewer
	page.waitUntil("message.textContent.includes('has ended') && !replay.hidden")
	start := awaitRecording(t, url, 1, 9)[0].Start
	page.eval("replay.click(), true", new(bool))
	page.waitUntil(fmt.Sprintf("shown.at(-1) < %f", start+3))
	encoder = publishClock(t, rtmp, 144, clockGOP)
	ranges := awaitRecording(t, url, 2, 3)

	at := ranges[0].End - 3.5
	page.wantNext("?utc", at, func() { page.navigate(fmt.Sprintf("%s?utc=%.1f", url, at)) })
	page.waitUntil(fmt.Sprintf("shown.at(-1) > %f", ranges[1].Start))
	page.waitUntil("document.querySelector('video').videoHeight === 144")

	page.pressKey("l", 'L')
	page.awaitState("live")
	page.waitUntil("shown.at(-1) > Date.now() / 1000 - 1")
	for _, what := range []string{"a pause of the live stream", "a pause of the past"} {
		page.pressKey("k", 'K')
		page.awaitState("paused")
		page.waitUntil(fmt.Sprintf("Date.now() > %f", 1000*(unixNow()+4)))
		page.wantNext(what, page.lastShown(), func() { page.pressKey("k", 'K') })
		page.awaitState("time-shift")
	}

	encoder.Kill()
	page.pressKey("k", 'K')
	seek := func(at float64) {
		page.wantNext("the seek bar", at, func() {
			page.eval(fmt.Sprintf("Object.assign(seek, {value: %f}).dispatchEvent(new Event('change'))", at), new(bool))
		})
	}
	seek(ranges[0].Start + 2)
	page.pressKey("[", 219)
	seek(ranges[0].Start + 7)
	page.pressKey("]", 221)
	page.wantNext("the left arrow", ranges[0].Start, func() { page.pressKey("ArrowLeft", 37) })
	wantClip(t, page.tab, "duration=5.000")
	for width, scheme := range map[int]string{360: "dark", 1200: "light"} {
		page.emulate(width, scheme)
		page.audit("the player with time-shift")
		page.screenshot(fmt.Sprint("timeshift-", width))
	}
	page.pressKey("k", 'K')
	page.waitUntil(fmt.Sprintf("shown.at(-1) > %f", ranges[0].Start+2))
}

// wantClip downloads the page's clip, whose URL must have the given suffix.
func wantClip(t *testing.T, page *tab, suffix string) {
	var link string
	page.eval("download.href", &link)
	res, err := http.Get(link)
	proxytest.Must(t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	proxytest.Must(t, err)
	if !strings.HasSuffix(link, suffix) || res.Header.Get("Content-Type") != "video/mp4" {
		t.Errorf("%s: %s, %.100q; want an MP4 with %s", link, res.Status, body, suffix)
	}
}

// The menus of audio and subtitles work in the past.
func TestPageSwitchesLanguageInThePast(t *testing.T) {
	needPast(t)
	dir := t.TempDir()
	makeMovie(t, dir)
	vod := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-vod", "/vod="+dir)
	source := serveAsLive(t, fmt.Sprintf("http://%s/vod/movie.mp4/", vod.Front.HTTPAddr()))
	url, _ := startRecordingEdge(t, "-source", "/tv/one="+source)
	ranges := awaitRecording(t, url, 1, 10)
	play := fmt.Sprintf("page /tv/one/?utc=%.0f", ranges[0].Start+1)
	proxytest.Must(t, switchLanguages(t, strings.TrimSuffix(url, "/tv/one/"), []string{play}))
}
