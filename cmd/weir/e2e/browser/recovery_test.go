//go:build e2e

package browser

import (
	"context"
	"fmt"
	"io"
	"log"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A frontDoor is the address that a browser knows. A test decides what responds there.
type frontDoor struct {
	url      string
	requests atomic.Int64 // since the last switch

	mu      sync.Mutex
	handler http.Handler
	conns   []net.Conn // httptest forgets those of WebSockets
}

func startFrontDoor(t *testing.T, h http.Handler) *frontDoor {
	d := &frontDoor{handler: h}
	server := httptest.NewUnstartedServer(d)
	server.Config.ConnState = func(c net.Conn, state http.ConnState) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if state == http.StateNew {
			d.conns = append(d.conns, c)
		}
	}
	server.Start()
	t.Cleanup(func() { server.Config.Close() })
	d.url = server.URL
	return d
}

func (d *frontDoor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.mu.Lock()
	h := d.handler
	d.mu.Unlock()
	d.requests.Add(1)
	h.ServeHTTP(w, r)
}

// switchTo closes all connections, and passes new requests to h.
func (d *frontDoor) switchTo(h http.Handler) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.conns {
		c.Close()
	}
	d.handler, d.conns = h, nil
	d.requests.Store(0)
}

var deadEdge = http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })

var hungEdge = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })

func refusingEdge(status int, text string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, text, status) })
}

// A showEdge is an edge that accepts the publisher of /live/show. Its handler is a reverse proxy to it.
type showEdge struct {
	http.Handler
	t          *testing.T
	http, rtmp string
}

func startShowEdge(t *testing.T, flags ...string) showEdge {
	n := harness.StartNode(t, append([]string{"-http", "127.0.0.1:0", "-rtmp", "127.0.0.1:0", "-splitter.udp", "",
		"-admission.shed-cpu", "0", "-publish", "/live/"}, flags...)...)
	relay := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.Front.HTTPAddr().String()})
	relay.ErrorLog = log.New(io.Discard, "", 0) // connections are closed in mid-request
	return showEdge{relay, t, "http://" + n.Front.HTTPAddr().String(), fmt.Sprint("rtmp://", n.Front.Addr("rtmp"))}
}

// publish sends tiny video at a multiple of real time.
func (e showEdge) publish(speed int) *proxytest.Process {
	return proxytest.Start(e.t, exec.Command("ffmpeg", strings.Fields(fmt.Sprintf("-nostdin -v warning -readrate %d "+
		"-f lavfi -i testsrc=s=64x36:r=10 -c:v libx264 -preset ultrafast -tune zerolatency -pix_fmt yuv420p -g 10 "+
		"-f flv %s/live/show", speed, e.rtmp))...))
}

// openPlayer opens a player page, whose video element is window.v. script runs first.
func openPlayer(t *testing.T, url, script string) *tab {
	b := openTab(t, "about:blank")
	b.call("Page.enable", nil, new(any))
	b.call("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": script +
		`; addEventListener('DOMContentLoaded', () => { window.v = document.querySelector('video') })`}, new(any))
	b.navigate(url)
	return b
}

func needPlayerPage(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
}

func (b *tab) run(script string) {
	b.t.Helper()
	b.eval("(async () => {"+script+"; return true })()", new(bool))
}

func (b *tab) want(expression string) {
	b.t.Helper()
	var isTrue bool
	if b.eval("Boolean("+expression+")", &isTrue); !isTrue {
		b.t.Errorf("want %s", expression)
	}
}

// awaitPlayback waits until the video advances without a message, while a condition holds.
func (b *tab) awaitPlayback(condition string) {
	b.t.Helper()
	const frames = "v.getVideoPlaybackQuality().totalVideoFrames"
	b.waitUntil(fmt.Sprintf("!message.textContent && %s && (window.seen = %s + 1)", condition, frames))
	b.waitUntil(fmt.Sprintf("!message.textContent && %s && !v.paused && %s > seen", condition, frames))
}

// The timestamps of a returning stream may be lower than the player's position, or higher, or continue it.
func TestLivePagePlaysAReturningStream(t *testing.T) {
	needPlayerPage(t)
	const speed, isOld, isYoung = 30, "v.currentTime > 150", "v.currentTime < 100"
	first, second := startShowEdge(t, "-splitter.reconnect-timeout", "1s"), startShowEdge(t)
	encoder := first.publish(speed)
	door := startFrontDoor(t, first)
	b := openPlayer(t, door.url+"/live/show/", "")
	b.waitUntil(isOld)
	returns := func(what, condition string, action func()) {
		t.Helper()
		began := time.Now()
		action()
		b.awaitPlayback(isLive + " && " + condition)
		t.Logf("%s: plays after %.1f s", what, time.Since(began).Seconds())
	}

	door.switchTo(deadEdge)
	b.waitForText("#state", "offline")
	returns("the same stream", isOld, func() { door.switchTo(first) })

	door.switchTo(second)
	b.waitForText("#state", "waiting")
	returns("a restarted edge", isYoung, func() { second.publish(1) })
	returns("an older stream", isOld, func() { door.switchTo(first) })

	encoder.Kill()
	b.waitForText("#message", "has ended")
	proxytest.WaitFor(t, "the feed to end", func() bool {
		res, err := http.Head(first.http + "/live/show/live.mp4")
		proxytest.Must(t, err)
		res.Body.Close()
		return res.StatusCode == http.StatusNotFound
	})
	returns("a restarted encoder", isYoung, func() { first.publish(1) })
}

// staysDenied uses each of some buttons and the buffered media, none of which may change the message.
func (b *tab) staysDenied(buttons ...string) {
	b.t.Helper()
	b.waitForText("#message", "Access denied")
	b.run(`window.changes = 0; new MutationObserver(() => changes++).observe(message, { childList: true })`)
	b.run(`if (v.buffered.length) v.currentTime = v.buffered.start(0); v.dispatchEvent(new Event('playing'))`)
	for _, id := range buttons {
		b.run(id + ".click()")
	}
	b.waitUntil("v.paused && play.title === 'Play'")
	b.want("changes === 0")
}

func TestLivePageStaysDenied(t *testing.T) {
	needPlayerPage(t)
	edge := startShowEdge(t, "-timeshift", "/live/=10m", "-timeshift.dir", t.TempDir())
	edge.publish(1)
	door := startFrontDoor(t, edge)
	b := openPlayer(t, door.url+"/live/show/", "")
	b.awaitPlayback(isLive)

	door.switchTo(refusingEdge(http.StatusServiceUnavailable, "Capacity Reached"))
	b.waitForText("#message", "The server is full")
	b.want("state.textContent === 'full' && !state.matches('.bad')")

	door.switchTo(refusingEdge(http.StatusForbidden, "Forbidden"))
	b.staysDenied("play", "play", "live")
	door.switchTo(edge)
	b.waitUntil("!message.textContent || (play.title === 'Play' && v.paused && play.click())")
	b.awaitPlayback(isLive)
}

func TestEmbeddedPlayerShowsALostSignal(t *testing.T) {
	needPlayerPage(t)
	const isBadgeVisible = "state.checkVisibility({ opacityProperty: true })"
	edge := startShowEdge(t)
	edge.publish(1)
	// The test holds a WebSocket's messages. A page whose WebSocket comes before the encoder may fall back to HTTP.
	proxytest.WaitFor(t, "the stream", func() bool {
		res, err := http.Get(edge.http + "/live/show/live.mp4")
		proxytest.Must(t, err)
		res.Body.Close()
		return res.StatusCode == http.StatusOK
	})
	b := openPlayer(t, edge.http+"/live/show/?embed", faultScript+"; away = false")
	b.awaitPlayback(isLive + " && !" + isBadgeVisible)
	b.want("sockets.at(-1).readyState === WebSocket.OPEN")
	b.run("window.deliver = sockets.at(-1).onmessage; window.held = []; sockets.at(-1).onmessage = e => held.push(e)")
	b.waitUntil("state.textContent === 'no signal' && " + isBadgeVisible)
	b.run("held.forEach(deliver); sockets.at(-1).onmessage = deliver")
	b.awaitPlayback(isLive + " && !" + isBadgeVisible)
}

// fastRetries shortens a page's pauses, so that a long outage passes quickly.
const fastRetries = `const wait = setTimeout;
	window.setTimeout = (done, ms) => wait(done, ms >= 500 && ms <= 3000 ? ms / 25 : ms)`

// timeOut lets a player's check of the server time out, once AbortSignal.timeout has been replaced.
const timeOut = "window.check?.abort(new DOMException('', 'TimeoutError'))"

func TestFilmRecoversAtItsPosition(t *testing.T) {
	needPlayerPage(t)
	dir := t.TempDir()
	// The film is too long for a browser to load it all. Two audio tracks make the page use HLS.
	harness.RunFFmpeg(t, dir, "-stream_loop", "99", "-i", harness.ClipPath(), "-c", "copy", "file.mp4",
		"-map", "0:v", "-map", "0:a", "-map", "0:a", "-c", "copy", "hls.mp4")
	harness.Backdate(t, dir)
	for _, name := range []string{"file", "hls"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			edge := startShowEdge(t, "-vod", "/vod/*="+filepath.Join(dir, "*.mp4"))
			door := startFrontDoor(t, edge)
			b := openPlayer(t, door.url+"/vod/"+name+"/", fastRetries)
			b.want(fmt.Sprintf("v.dataset.file.endsWith('.m3u8') === %t", name == "hls"))
			b.run("play.click(); speed.value = '1.5'; speed.onchange()")
			b.awaitPlayback("true")
			isAt := func(at int) string { return fmt.Sprintf("v.currentTime > %d && v.currentTime < %d", at, at+95) }

			door.switchTo(deadEdge)
			b.run("v.currentTime = 500")
			b.waitForText("#message", "The server is not responding. Trying again")
			proxytest.WaitFor(t, "many retries", func() bool { return door.requests.Load() > 100 })
			door.switchTo(edge)
			b.awaitPlayback(isAt(500) + " && v.playbackRate === 1.5")

			// The test decides when a check of a hung edge times out.
			b.run("AbortSignal.timeout = () => (window.check = new AbortController()).signal")
			door.switchTo(hungEdge)
			b.run("v.currentTime = 100")
			b.waitUntil("(" + timeOut + ", message.textContent.includes('not responding'))")
			door.switchTo(edge)
			b.awaitPlayback(isAt(100))

			door.switchTo(refusingEdge(http.StatusForbidden, "Forbidden"))
			b.run("v.currentTime = 300")
			b.staysDenied("play", "play")
			b.run("v.currentTime = 300")
			door.switchTo(edge)
			b.waitUntil("!message.textContent || (play.title === 'Play' && play.click())")
			b.awaitPlayback(isAt(300))
			if name == "file" {
				wantSlowIsNoOutage(b, door, edge)
			} else {
				wantBufferToOutlastAGap(b, door, edge)
				wantHangToShowAfterABrokenDownload(b, door, edge)
			}
			wantSilentEdgeToKeepItsRequests(b, door, edge)
		})
	}
}

// wantBufferToOutlastAGap fails the next segments, while the player has others to play.
func wantBufferToOutlastAGap(b *tab, door *frontDoor, edge http.Handler) {
	b.waitUntil("v.buffered.end(v.buffered.length - 1) > v.currentTime + 20")
	b.run("window.hasReloaded = false; v.onemptied = () => hasReloaded = true")
	var failures atomic.Int32
	door.switchTo(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, ".m3u8") {
			edge.ServeHTTP(w, r)
			return
		}
		failures.Add(1)
		w.WriteHeader(http.StatusInternalServerError)
	}))
	proxytest.WaitFor(b.t, "retries", func() bool { return failures.Load() >= 5 })
	b.want("!hasReloaded")
	door.switchTo(edge)
}

// wantHangToShowAfterABrokenDownload breaks off a segment, so that the player starts over while the edge is hung.
func wantHangToShowAfterABrokenDownload(b *tab, door *frontDoor, edge http.Handler) {
	b.run(`const load = fetch;
		window.fetch = (...args) => load(...args).then(r => (window.hasHeader ||= r.headers.has('Partial'), r))`)
	door.switchTo(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, ".m4s") {
			edge.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "video/mp4")
		w.Header().Set("Partial", "1")
		w.(http.Flusher).Flush()
		hungEdge(w, r)
	}))
	b.run("v.currentTime = 200")
	b.waitUntil("window.hasHeader")
	door.switchTo(hungEdge)
	b.waitUntil("(" + timeOut + ", message.textContent.includes('not responding'))")
	door.switchTo(edge)
	b.awaitPlayback("v.currentTime > 200 && v.currentTime < 295")
}

// wantSilentEdgeToKeepItsRequests lets the player's check time out, and then lets the edge answer what it has been
// asked.
func wantSilentEdgeToKeepItsRequests(b *tab, door *frontDoor, edge http.Handler) {
	slow, release := context.WithCancel(b.t.Context())
	defer release()
	door.switchTo(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Range") == "bytes=0-0" {
			hungEdge(w, r)
			return
		}
		<-slow.Done()
		edge.ServeHTTP(w, r)
	}))
	b.run("v.currentTime = 600")
	b.waitUntil("(" + timeOut + ", message.textContent.includes('not responding'))")
	release()
	b.waitUntil("(" + timeOut + ", !message.textContent)")
	b.awaitPlayback("v.currentTime > 600 && v.currentTime < 695")
}

// wantSlowIsNoOutage holds back the media of a file, while the edge responds to the player's checks.
func wantSlowIsNoOutage(b *tab, door *frontDoor, edge http.Handler) {
	var checks atomic.Int32
	slow, release := context.WithCancel(b.t.Context())
	defer release()
	b.run("window.hasReloaded = false; v.onemptied = () => hasReloaded = true")
	door.switchTo(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Range") == "bytes=0-0" {
			checks.Add(1)
		} else {
			<-slow.Done()
		}
		edge.ServeHTTP(w, r)
	}))
	b.run("v.currentTime = 700")
	proxytest.WaitFor(b.t, "two checks", func() bool { return checks.Load() >= 2 })
	b.want("!message.textContent && !hasReloaded")
	release()
	b.awaitPlayback("v.currentTime > 700")
}

// After a show, the default clip is its end. The button counts no gaps, and the page explains a refusal.
func TestClipShowsItsLengthAndRefusal(t *testing.T) {
	needPlayerPage(t)
	edge := startShowEdge(t, "-timeshift", "/live/=10m", "-timeshift.dir", t.TempDir(),
		"-splitter.reconnect-timeout", "1s")
	encoder := edge.publish(1)
	awaitRecording(t, edge.http+"/live/show/", 1, 3)
	encoder.Kill()
	door := startFrontDoor(t, edge)
	// The page's clock says that the show has been over for a minute.
	b := openPlayer(t, door.url+"/live/show/", `const parse = Response.prototype.json;
		Response.prototype.json = function () { return parse.call(this).then(r => ({ ...r, now: r.now + 60 })) };
		HTMLAnchorElement.prototype.click = function () { window.saved = this.href }`)
	b.waitUntil("state.textContent === 'waiting' && !cut.hidden")
	b.run("cut.click()")
	const save = "download.dispatchEvent(new MouseEvent('click', { cancelable: true }))"
	b.run(save)
	b.waitUntil("window.saved")
	var link string
	b.eval("saved", &link)
	proxytest.WaitFor(t, "the button to show the length of the file", func() bool { // the last GOP may be stored late
		var length, shown float64
		b.eval("Number(download.lastChild.textContent.split(':')[1])", &shown)
		out, _ := exec.Command("ffprobe", "-v", "error", "-show_entries", "format=duration", "-of", "csv=p=0",
			link).Output()
		fmt.Sscan(string(out), &length)
		return length > 0 && math.Abs(shown-length) <= 1
	})

	b.run("saved = null; to.click()") // the clip now has the gap
	b.want("download.lastChild.textContent.startsWith('0:') && download.href.match(/duration=(\\d+)/)[1] > 59")
	b.run("from.click()")
	b.want("download.lastChild.textContent === '0:00'")
	door.switchTo(refusingEdge(http.StatusNotFound, "Not Found: <b>nothing</b> is recorded"))
	b.run(save)
	b.waitForText("#clip", "<b>nothing</b> is recorded")
	door.switchTo(refusingEdge(http.StatusForbidden, "Forbidden"))
	b.run(save)
	b.waitForText("#clip", "Access denied")
	b.want("!saved")
}

func TestPlayerFitsAPhone(t *testing.T) {
	needPlayerPage(t)
	dir := t.TempDir()
	makeMovie(t, dir)
	edge := startShowEdge(t, "-vod", "/vod="+dir)
	b := openPlayer(t, edge.http+"/vod/movie.mp4/", "")
	b.call("Emulation.setTouchEmulationEnabled", map[string]any{"enabled": true}, new(any))
	b.waitUntil("v.readyState > 0")
	for _, width := range []int{320, 360, 390, 430} {
		b.emulate(width, "dark")
		b.waitUntil(fmt.Sprint("innerWidth === ", width))
		b.screenshot(fmt.Sprint("phone-", width))
		b.want(fmt.Sprintf(`/* %d px */ [...controls.querySelectorAll('button, .menu')].filter(e => e.checkVisibility())
			.every(e => e.offsetWidth >= 44 && e.offsetHeight >= 44 && e.offsetTop === full.offsetTop)`, width))
	}

}
