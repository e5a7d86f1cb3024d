//go:build e2e

package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A dashboard is a tab that shows the dashboard, which the test operates by keyboard.
type dashboard struct{ *tab }

// dashboardSetup confirms every question, and records the toasts, since a busy machine may miss one.
const dashboardSetup = `confirm = () => true;
	toasts = new Set();
	new MutationObserver(() => toasts.add(document.getElementById('toast')?.textContent))
		.observe(document, {childList: true, subtree: true})`

// openDashboard logs in to a node's dashboard through a reverse proxy that has it under /weir/.
func openDashboard(t *testing.T, n *edge.Node, token string) dashboard {
	admin := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.Admin.Addr().String()})
	server := httptest.NewServer(http.StripPrefix("/weir", admin))
	t.Cleanup(server.Close) // after Chromium has ended its requests
	d := dashboard{openTab(t, "about:blank")}
	d.recordConsole()
	d.call("Emulation.setFocusEmulationEnabled", map[string]bool{"enabled": true}, new(any))
	d.call("Page.enable", struct{}{}, new(any))
	d.call("Page.addScriptToEvaluateOnNewDocument", map[string]string{"source": dashboardSetup}, new(any))
	address := strings.Replace(server.URL, "//", "//operator:"+token+"@", 1) + "/weir/"
	d.call("Page.navigate", map[string]string{"url": address}, new(any))
	return d
}

// focus waits for the control whose text, name or ARIA label is label, and focuses it.
func (d dashboard) focus(label string) {
	d.t.Helper()
	d.waitUntil(fmt.Sprintf(`[...document.querySelectorAll('a, button, input')].find(control =>
		[control.textContent, control.name, control.ariaLabel].includes(%q) && control.tabIndex >= 0 &&
		(control.focus(), control === document.activeElement))`, label))
}

func (d dashboard) press(label string) {
	d.t.Helper()
	d.focus(label)
	d.call("Input.dispatchKeyEvent",
		map[string]any{"type": "keyDown", "key": "Enter", "windowsVirtualKeyCode": 13, "text": "\r"}, new(any))
}

func (d dashboard) enter(name, text string) {
	d.t.Helper()
	d.focus(name)
	d.eval(`document.activeElement.select(), true`, new(bool))
	d.call("Input.insertText", map[string]string{"text": text}, new(any))
}

// expect waits until the element that selector names shows text.
func (d dashboard) expect(selector, text string) {
	d.t.Helper()
	d.waitUntil(fmt.Sprintf(`document.querySelector(%q)?.innerText.includes(%q)`, selector, text))
}

// expectToast waits until a toast has shown text.
func (d dashboard) expectToast(text string) {
	d.t.Helper()
	d.waitUntil(fmt.Sprintf(`[...toasts].join().includes(%q)`, text))
}

func TestDashboard(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	const markup = `<img src=x onerror=alert(1)>`
	camera := edgetest.Origin(t, origintest.Options{User: "cam", Password: "s3cret@#1"})
	origin := edgetest.Origin(t, origintest.Options{})
	n := harness.StartNode(t, "-rtsp", "127.0.0.1:0", "-http", "127.0.0.1:0", "-splitter.udp", "",
		"-admin.token", "t0ken", "-origin", origin.URL(), "-source-file", filepath.Join(t.TempDir(), "sources"),
		"-cluster.listen", "127.0.0.1:0", "-source", "/cam/dead=rtsp://"+proxytest.ClosedAddr(t)+"/a#always",
		"-vod", "/clip=file://"+harness.ClipPath())
	d := openDashboard(t, n, "t0ken")
	d.expect(".problems", "/cam/dead")
	d.call("Emulation.setUserAgentOverride", map[string]string{"userAgent": markup}, new(any))

	// Add a camera, first with the wrong password, and play it.
	d.press("Add source")
	d.enter("path", "/cam/front door")
	d.enter("name", markup)
	d.enter("url", camera.URL()+harness.LivePath)
	d.enter("username", "cam")
	d.enter("password", "wrong")
	d.press("Test")
	d.expect("[aria-live]", "auth failed")
	d.enter("password", "s3cret@#1")
	d.press("Test")
	d.expect("[aria-live]", "H.264")
	d.audit("form")
	d.press("Save")
	d.expect("h1", markup)
	d.press("Play")
	d.waitUntil(`document.querySelector('video')?.getVideoPlaybackQuality().totalVideoFrames > 1`)
	d.expect(`[aria-label="Viewers table"]`, markup) // the user agent
	d.eval(`navigator.clipboard.writeText = async text => window.copied = text, true`, new(bool))
	d.press("Copy the HLS URL")
	d.waitUntil(`window.copied?.endsWith('/cam/front%20door/index.m3u8')`)
	d.emulate(390, "dark")
	d.audit("stream")

	// A change of the name keeps the URL and the password.
	d.press("Edit")
	d.enter("name", "Front door")
	d.press("Save")
	d.expect("h1", "Front door")
	viewer := edgetest.Watch(t, "rtsp://"+n.Front.RTSPAddr().String()+"/cam/front%20door", "tcp")

	d.emulate(1400, "light")
	d.press("Overview")
	d.press("Stream")
	d.press("Stream")
	d.expect("tbody tr", "/cam/front door")
	d.audit("overview")
	d.enter("q", "DEAD")
	d.expect("tbody tr", "unreachable")
	d.expect("td.wide", "connection refused (origin ")

	d.press("Tracks")
	d.expect("dl", "H.264 video")
	d.audit("VOD")
	d.press("Origins")
	d.press("Drain")
	d.expect("tbody", "draining")
	d.press("Cluster")
	d.expect("#view", "/cam/front door")
	d.press("Viewers")
	d.expect("tbody tr", "RTSP")
	d.press("Disconnect")
	proxytest.WaitFor(t, "the viewer is disconnected", func() bool { return viewer.Err() != nil })
	d.enter("Address to ban", "192.0.2.0/24")
	d.press("Address to ban")
	d.expect(`[aria-label="Bans table"]`, "192.0.2.0/24")
	d.press("Unban")
	d.expect("#view", "No bans.")
	d.press("Cache")
	d.enter("value", "/live/")
	d.press("Purge")
	d.expectToast("purged")
	d.press("Events")
	d.expect("tbody", "stream up")
	d.press("Edge")
	d.press("Drain this edge")
	d.expect("#node", "draining")
	d.eval(`(s => (s.value = 'warn', s.dispatchEvent(new Event('change'))))(document.querySelector('select'))`,
		new(bool))
	proxytest.WaitFor(t, "the log level is warn", func() bool { return n.Admin.Summary().LogLevel == "warn" })
	d.press("Reload")
	d.expectToast("Reloaded. Changed: nothing.")
	d.audit("edge")

	d.eval(`location.hash = '#/source?path=/cam/front+door'`, new(string))
	d.press("Remove")
	d.expectToast("Removed")
	for _, e := range d.consoleErrors {
		if !strings.Contains(e, "/snapshots/") { // a busy machine may have no keyframe in time
			t.Error(e)
		}
	}
}

// busyOrigins makes the API list an origin that has an agent, and a value in every column.
const busyOrigins = `(real => fetch = (url, ...rest) => !/origins(\?|$)/.test(url) ? real(url, ...rest) :
	Promise.resolve(Response.json({total: 1, items: [{
		agent: 'media-server-01-origin', scheme: 'https', name: '192.168.100.101:8443', state: 'up', draining: true,
		since: '2020-01-01T10:00:00Z', pools: ['/live/', '/vod/'], streams: ['/live/a', '/live/b'], weight: 100,
		sessions: 1200, load: 0.745, failures: 120, dials: 12000, last_error: 'connection refused',
		last_error_at: '2020-01-01T10:00:00Z', drained_by: ['operator', 'agent'],
		recent: {requests: 12000, failures: 120, first_byte_seconds: 0.12, '2xx': 11880, '5xx': 120},
	}]})))(fetch); true`

func TestOriginsPageFitsALaptop(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	d := openDashboard(t, harness.StartNode(t, "-rtsp", "127.0.0.1:0", "-http", "127.0.0.1:0", "-splitter.udp", ""), "")
	d.emulate(1280, "light")
	d.focus("Origins")
	d.eval(busyOrigins, new(bool))
	d.press("Origins")
	d.expect("tbody", "media-server-01-origin")
	d.screenshot("origins")
	d.expect("tbody", "ago: connection refused")
	d.waitUntil(`(range => (range.selectNodeContents(document.querySelector('[data-label=Load]')),
		range.getBoundingClientRect().height < 24))(new Range())`) // one line
	var hidden int
	d.eval(`(s => s.scrollWidth - s.clientWidth)(document.querySelector('[aria-label="Origins table"]'))`, &hidden)
	if hidden > 0 {
		t.Errorf("the table is %d pixels too wide", hidden)
	}
}

func TestEmptyDashboardInvitesToAddASource(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	n := harness.StartNode(t, "-rtsp", "", "-http", "127.0.0.1:0", "-splitter.udp", "", "-admin.token", "t0ken")
	openDashboard(t, n, "t0ken").waitUntil(`document.body?.innerText.includes('Weir is running. Add a source')`)
}

func TestDashboardLinksAnEndedEventToItsFile(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	dir := t.TempDir()
	events := filepath.Join(dir, "events")
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-admin.token", "t0ken", "-publish", "/live/",
		"-splitter.reconnect-timeout", "1s", "-timeshift.dir", t.TempDir(), "-timeshift", "/live/=1h",
		"-timeshift.export", "/live/="+events, "-vod", "/events="+events, "-admission.shed-cpu=0")
	d := openDashboard(t, n, "t0ken")
	d.expect("main", "No problems.")
	harness.RunFFmpeg(t, dir, "-re", "-stream_loop", "-1", "-i", harness.ClipPath(), "-t", "4", "-an", "-c", "copy",
		"-f", "rtsp", "rtsp://"+n.Front.RTSPAddr().String()+"/live/show")
	d.waitUntil(`location.hash = '#/stream?path=/live/show'`)
	d.expect(".screen", "The event has ended.")
	d.focus("Play its file")
	d.audit("ended event")
	d.waitUntil(`location.href = document.activeElement.href`)
	d.waitUntil(`document.querySelector('video').duration > 0`)
}

func TestDashboardShowsProxiedStreams(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-i", harness.ClipPath(), "-c", "copy", "-bsf:a", "aac_adtstoasc", "film.mp4")
	files := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(files.Close)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-admin.token", "t0ken", "-mode", "cache,passthrough",
		"-origin", files.URL, "-origin", edgetest.Origin(t, origintest.Options{}).URL(), "-admission.session-timeout", "10m")
	camera := "rtsp://" + n.Front.RTSPAddr().String() + harness.LivePath
	proxytest.Start(t, exec.Command("ffmpeg", "-rtsp_transport", "tcp", "-i", camera, "-c", "copy", "-f", "null", "-"))
	harness.RunFFmpeg(t, dir, "-i", "http://"+n.Front.HTTPAddr().String()+"/film.mp4", "-c", "copy", "-f", "null", "-")

	d := openDashboard(t, n, "t0ken")
	d.waitUntil(`document.querySelector('.double .chart')?.ariaLabel?.match(/at most (0\.|[1-9])/)`) // requests
	d.press("/film.mp4")
	d.expect("main", "Origin spared")
	d.press("Play")
	d.waitUntil(`document.querySelector('video').getVideoPlaybackQuality().totalVideoFrames > 1`)
	d.press("Overview")
	d.press(harness.LivePath)
	d.expect(".facts", "H.264")
	d.expect(".urls", camera)
	d.waitUntil(`!document.querySelector('.screen').checkVisibility()`)
}
