package main

import (
	"testing"

	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// breaks has a page keep its sockets where a test finds them, and believe that nobody looks at it while away is true. What it does after 45 s
// of silence is done by late.
const breaks = `
	window.away = true;
	Object.defineProperty(document, 'hidden', { get: () => window.away });
	window.sockets = [];
	window.WebSocket = class extends WebSocket { constructor(...all) { super(...all); sockets.push(this); } };
	const wait = window.setTimeout;
	window.setTimeout = (done, ms) => { if (ms === 45000) window.late = done; return wait(done, ms); };`

// TestPageComesBack: a page that nobody has looked at yet asks for nothing. One that is heard in the background goes on after a break, and
// behind a connection that is dead.
func TestPageComesBack(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	n := startNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin", edgetest.Origin(t, origintest.Options{}).URL())
	page := openTab(t, "about:blank")
	page.call("Page.enable", nil, &struct{}{})
	page.call("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": breaks}, &struct{}{})
	page.call("Page.navigate", map[string]any{"url": "http://" + n.front.HTTPAddr().String() + demoPath + "/"}, &struct{}{})
	var sockets int
	proxytest.WaitFor(t, "the page is there", func() bool {
		page.eval("document.readyState === 'complete' && window.sockets ? sockets.length : -1", &sockets)
		return sockets >= 0
	})
	if sockets > 0 {
		t.Error("the page asks for the stream before somebody looks")
	}
	plays := func(what string, want int) {
		t.Helper()
		proxytest.WaitFor(t, what, func() bool {
			var now pageReport
			page.eval(howItPlays, &now)
			page.eval("sockets.length", &sockets)
			return sockets >= want && now.Frames > 0 && now.Message == ""
		})
	}
	page.eval("away = false, document.dispatchEvent(new Event('visibilitychange'))", new(bool))
	plays("pictures", 1)
	page.eval("away = true, document.querySelector('video').muted = false, sockets.at(-1).close(), true", new(bool))
	plays("another connection in the background", 2)
	page.eval("sockets.at(-1).onmessage = null, sockets.at(-1).close = () => {}, late(), true", new(bool))
	plays("another connection behind a dead one", 3)
}
