//go:build e2e

package browser

import (
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

var screenshotDir = flag.String("photos", "", "`directory` for screenshots of the edge's pages")

// A pageReport is the state of the player on the edge's page.
type pageReport struct {
	Time, Behind  float64 // in seconds
	Frames, Width int
	Message       string
}

const pageReportScript = `(() => {
	const v = document.querySelector('video'), has = v && v.buffered;
	return !v || document.readyState !== 'complete' ? null : {
		Time: v.currentTime, Behind: has.length ? has.end(has.length - 1) - v.currentTime : 99,
		Frames: v.getVideoPlaybackQuality().totalVideoFrames, Width: v.videoWidth,
		Message: document.getElementById('message').textContent };
})()`

// The edge's page plays a stream with under half a second of buffer, authenticated only by the token in its URL, and
// continues after an origin failover.
func TestPagePlays(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	const keys = "k1 0123456789abcdef0123456789abcdef"
	file := filepath.Join(t.TempDir(), "keys")
	proxytest.Must(t, os.WriteFile(file, []byte(keys), 0o600))
	token, err := admission.Sign([]byte(keys), "", admission.Claim{Path: "/live", Until: time.Now().Add(time.Hour)})
	proxytest.Must(t, err)
	origins := []*origintest.Origin{edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})}
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin", origins[0].URL(), "-origin",
		origins[1].URL(),
		"-admission.keys", file, "-admission.token-transport", "off")
	page := openTab(t, "http://"+n.Front.HTTPAddr().String()+harness.LivePath+"/?latency&token="+token)
	var now pageReport
	plays := func(more int) {
		t.Helper()
		until := now.Frames + more
		proxytest.WaitFor(t, "live video", func() bool {
			page.eval(pageReportScript, &now)
			return now.Frames > until && now.Width == 640 && now.Behind < 0.5 && now.Message == ""
		})
	}
	plays(25)
	t.Logf("%.2f s buffered", now.Behind)
	page.screenshot("player")
	failedAt := time.Now()
	failOver(t, n, origins)
	plays(25)
	elapsed := time.Since(failedAt).Seconds()
	if f := harness.OnlyFeed(n); f.Watching != 1 || f.Viewers[0].SinceS < elapsed {
		t.Errorf("viewers %.1f s after the source was replaced: %+v, want the one from before", elapsed, f.Viewers)
	}
	page.call("Page.enable", nil, &struct{}{})
	page.call("Page.addScriptToEvaluateOnNewDocument",
		map[string]any{"source": "MediaSource.isTypeSupported = () => false"}, &struct{}{})
	page.call("Page.reload", nil, &struct{}{})
	proxytest.WaitFor(t, "the message about an unsupported codec", func() bool {
		page.eval(pageReportScript, &now)
		return strings.Contains(now.Message, "cannot play")
	})
}

// openWall opens a page that embeds the origin's stream in the given number of iframes.
func openWall(t testing.TB, origin *origintest.Origin, frames int) (page *tab, edge string) {
	t.Helper()
	wall := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/wall.html" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprint(w, "<!DOCTYPE html><title>wall</title>",
			strings.Repeat(`<iframe width=190 height=120 src="`+harness.LivePath+`/?embed"></iframe>`, frames))
	}))
	t.Cleanup(wall.Close)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin", origin.URL(), "-origin", wall.URL)
	edge = "http://" + n.Front.HTTPAddr().String()
	return openTab(t, edge+"/wall.html"), edge
}

// Eight streams play on one page, although a browser opens only six HTTP connections per host. The stream index shows a
// preview of a running stream.
func TestPageWall(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	const frames = 8
	origin := edgetest.Origin(t, origintest.Options{})
	page, edge := openWall(t, origin, frames)
	proxytest.WaitFor(t, "video in every player", func() bool {
		var playing int
		page.eval(`[...document.querySelectorAll('iframe')].map(f => f.contentDocument.querySelector('video'))
			.filter(v => v && v.getVideoPlaybackQuality().totalVideoFrames > 10).length`, &playing)
		return playing == frames
	})
	page.screenshot("wall")
	res, err := http.Get(edge + harness.LivePath + "/live.mp4") // keeps the feed running
	proxytest.Must(t, err)
	defer res.Body.Close()
	page.call("Page.navigate", map[string]any{"url": edge + "/"}, &struct{}{})
	proxytest.WaitFor(t, "a preview in the stream index", func() bool {
		var width int
		page.eval(`(document.querySelector('li video') || {}).videoWidth || 0`, &width)
		return width == 640
	})
	page.screenshot("list")
}

// faultScript exposes a page's WebSockets as window.sockets, makes document.hidden follow window.away, and exposes the
// callback of the 45 s idle timeout as window.late.
const faultScript = `
	window.away = true;
	Object.defineProperty(document, 'hidden', { get: () => window.away });
	window.sockets = [];
	window.WebSocket = class extends WebSocket { constructor(...all) { super(...all); sockets.push(this); } };
	const wait = window.setTimeout;
	window.setTimeout = (done, ms) => { if (ms === 45000) window.late = done; return wait(done, ms); };`

// A player page that has never been visible opens no stream. One that plays audio in the background reconnects after a
// closed connection and after a silently dead one.
func TestPageReconnects(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin",
		edgetest.Origin(t, origintest.Options{}).URL())
	page := openTab(t, "about:blank")
	page.call("Page.enable", nil, &struct{}{})
	page.call("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": faultScript}, &struct{}{})
	page.call("Page.navigate", map[string]any{"url": "http://" + n.Front.HTTPAddr().String() + harness.LivePath + "/"},
		&struct{}{})
	var sockets int
	proxytest.WaitFor(t, "the page to load", func() bool {
		page.eval("document.readyState === 'complete' && window.sockets ? sockets.length : -1", &sockets)
		return sockets >= 0
	})
	if sockets > 0 {
		t.Error("the page opened the stream while hidden")
	}
	plays := func(what string, want int) {
		t.Helper()
		proxytest.WaitFor(t, what, func() bool {
			var now pageReport
			page.eval(pageReportScript, &now)
			page.eval("sockets.length", &sockets)
			return sockets >= want && now.Frames > 0 && now.Message == ""
		})
	}
	page.eval("away = false, document.dispatchEvent(new Event('visibilitychange'))", new(bool))
	plays("video", 1)
	page.eval("away = true, document.querySelector('video').muted = false, sockets.at(-1).close(), true", new(bool))
	plays("another connection in the background", 2)
	page.eval("sockets.at(-1).onmessage = null, sockets.at(-1).close = () => {}, late(), true", new(bool))
	plays("another connection behind a dead one", 3)
}

// If browsers cannot decode a stream's audio, the page plays the video and names the audio codec.
func TestPageNamesUnsupportedAudioCodec(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	tv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cmd := exec.CommandContext(r.Context(), "ffmpeg", "-v", "error", "-re", "-f", "lavfi", "-i",
			"testsrc=size=320x240:rate=25", "-f", "lavfi", "-i", "sine",
			"-c:v", "libx264", "-preset", "ultrafast", "-tune", "zerolatency", "-g", "25", "-c:a", "ac3", "-f",
			"mpegts", "-flush_packets", "1", "-")
		cmd.Stdout = w
		cmd.Run() //nolint:errcheck // killed when the request ends
	}))
	t.Cleanup(tv.Close)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-source",
		"/tv="+tv.URL+"/#program=1")
	page := openTab(t, "http://"+n.Front.HTTPAddr().String()+"/tv/")
	proxytest.WaitFor(t, "video, and the name of the unsupported audio codec", func() bool {
		var now pageReport
		var button string
		page.eval(pageReportScript, &now)
		page.eval("document.getElementById('sound')?.textContent || ''", &button)
		return now.Frames > 25 && now.Message == "" && button == "No audio: AC-3"
	})
}
