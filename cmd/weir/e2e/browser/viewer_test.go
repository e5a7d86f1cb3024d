//go:build e2e

package browser

import (
	"fmt"
	"net/url"
	"os"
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

// activate waits for the element that selector names, focuses it, and presses Enter, or Space on a checkbox.
func (b *tab) activate(selector string) {
	b.t.Helper()
	b.waitUntil(fmt.Sprintf(`document.readyState === 'complete' && (e => e && e.tabIndex >= 0 &&
		(e.focus(), e === document.activeElement))(document.querySelector(%q))`, selector))
	key := map[string]any{"type": "keyDown", "key": "Enter", "windowsVirtualKeyCode": 13, "text": "\r"}
	if !strings.HasSuffix(selector, "input") {
		b.call("Input.dispatchKeyEvent", key, new(any))
		return
	}
	for _, kind := range []string{"keyDown", "keyUp"} {
		key = map[string]any{"type": kind, "key": " ", "windowsVirtualKeyCode": 32, "text": " "}
		b.call("Input.dispatchKeyEvent", key, new(any))
	}
}

// waitForText waits until the element that selector names contains text.
func (b *tab) waitForText(selector, text string) {
	b.t.Helper()
	b.waitUntil(fmt.Sprintf(`document.querySelector(%q)?.textContent.includes(%q)`, selector, text))
}

// A viewer whose only credential is a token in the first URL visits every page by keyboard.
func TestViewerPages(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	const keys, markup = "k1 0123456789abcdef0123456789abcdef", "<img src=x onerror=alert(1)>"
	dir := t.TempDir()
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "keys"), []byte(keys), 0o600))
	proxytest.Must(t, os.CopyFS(dir, origintest.Files()))
	token, err := admission.Sign([]byte(keys), "", admission.Claim{Path: "/", Until: time.Now().Add(time.Hour)})
	proxytest.Must(t, err)
	origin := edgetest.Origin(t, origintest.Options{})
	camera := origin.URL()
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-splitter.linger", "1h",
		"-admission.keys", filepath.Join(dir, "keys"), "-admission.token-transport", "off",
		"-vod", "/vod/*=file://"+dir+"/*.ts",
		"-source", "/cam/door="+camera+"/live/clock#name="+url.PathEscape(markup),
		"-source", "/cam/dead="+camera+"/missing", "-source", "/radio="+camera+"/live/radio#name=Weir%20FM")
	edge := "http://" + n.Front.HTTPAddr().String()
	b := openTab(t, "about:blank")
	b.recordConsole()
	b.call("Emulation.setFocusEmulationEnabled", map[string]bool{"enabled": true}, new(any))
	b.call("Page.navigate", map[string]string{"url": edge + "/?token=" + token}, new(any))

	// The list, and a wall of two of its streams.
	b.waitForText(`[data-path="/cam/door"] a`, markup)
	b.activate(`[data-path="/cam/dead"] input`)
	b.audit("list")
	b.eval(`search.focus(), true`, new(bool))
	b.call("Input.insertText", map[string]string{"text": "ONERROR"}, new(any))
	b.waitUntil(`document.querySelectorAll('.card').length === 1`)
	b.activate(`[data-path="/cam/door"] input`)
	if origin.Counts().Playing > 0 {
		t.Error("the list has started a camera")
	}
	b.activate("#wall")
	b.waitUntil(`window[0]?.document.getElementById('message')?.textContent.includes('not found at the source') &&
		window[1]?.document.getElementById('state')?.textContent === 'live'`)
	b.audit("wall")
	b.activate("[data-action=remove]")
	b.waitUntil(`location.search.startsWith('?wall=/cam/door&token=')`)

	// The live player. A pause disconnects.
	b.emulate(390, "dark")
	b.activate("#back")
	b.activate(`[data-path="/cam/door"] a`)
	b.waitForText("#state", "live")
	b.activate("#info")
	b.waitForText("#figures", "640 × 360")
	b.eval(`navigator.clipboard.writeText = async text => window.copied = text, true`, new(bool))
	b.activate(`[aria-label="Copy the RTSP URL"]`)
	b.waitUntil(fmt.Sprintf(`window.copied === "rtsp://%s/cam/door?token=%s"`, n.Front.RTSPAddr(), token))
	b.activate("#play")
	b.waitForText("#state", "paused")
	proxytest.WaitFor(t, "no viewer", func() bool {
		f := harness.OnlyFeed(n)
		return f.Path == "/cam/door" && f.Watching == 0
	})
	b.audit("player")
	b.eval(`HTMLAnchorElement.prototype.click = function () { window.saved = this.download }, true`, new(bool))
	b.activate("#snapshot")
	b.waitUntil(`window.saved?.endsWith('.jpg')`)
	b.activate("#start")
	b.waitForText("#state", "live")

	// A station plays aloud after its play button.
	b.activate("#back")
	b.activate(`[data-path="/radio"] a`)
	b.activate(".radio #start")
	b.waitForText("#station", "Weir FM")
	b.waitUntil(`(v => !v.muted && !v.paused)(document.querySelector('video'))`)

	// A VOD folder and one of its files.
	b.activate("#back")
	b.activate(`[data-path="/vod"] a`)
	b.waitForText(`[data-path="/clip"]:has(.thumbnail) time`, "0:0")
	b.activate(`[data-path="/clip"] a`)
	b.waitForText("#time", "/ 0:0")
	b.activate("#start")
	b.waitUntil(`document.querySelector('video').currentTime > 0`)
	b.activate("#back")
	b.waitUntil(`location.pathname === '/vod/'`)
	for _, e := range b.consoleErrors {
		if !strings.Contains(e, "snapshot.") { // the feed may end between the list and its thumbnail
			t.Error(e)
		}
	}

	b.call("Page.navigate", map[string]string{"url": edge + "/cam/door/?token=wrong"}, new(any))
	b.waitForText(".status", "40")
	b.audit("error page")
}
