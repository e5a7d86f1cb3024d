//go:build e2e

package browser

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// An MP3 radio stream plays in hls.js and on the edge's page, which also shows the ICY titles.
func TestRadioPlays(t *testing.T) {
	needBrowser(t)
	t.Parallel()
	station := httptest.NewServer(http.HandlerFunc(harness.ServeSilentRadio))
	t.Cleanup(station.Close)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-source",
		"/radio/one="+station.URL+"/stream.mp3")
	url := "http://" + n.Front.HTTPAddr().String() + "/radio/one"
	page := openLivePlayers(t, "hls "+url+"/index.m3u8")
	page.waitForAudio(t, "hls.js", 4)
	var now []liveReport
	if page.eval("look()", &now); strings.Contains(strings.Join(now[0].Errors, " "), "fatal") {
		t.Fatalf("hls.js: %v", now[0].Errors)
	}
	page.call("Page.navigate", map[string]any{"url": url + "/"}, &struct{}{})
	page.waitForAudio(t, "the page", 1)
	assets := map[string]bool{}
	proxytest.WaitFor(t, "two titles on the page, and no error", func() bool {
		var title, message string
		page.eval("document.getElementById('title').textContent", &title)
		page.eval("document.getElementById('message').textContent", &message)
		if strings.HasPrefix(title, "Silence <b>") { // markup stays text
			assets[title] = true
		}
		return len(assets) > 1 && message == ""
	})
	page.screenshot("station")
}

// waitForAudio waits until the page's first player has played for the given time. With -strict, a stall fails the test.
func (b *tab) waitForAudio(t testing.TB, player string, seconds float64) {
	t.Helper()
	const listen = `(() => {
		const v = document.querySelector('video');
		if (!v || !v.currentTime) return null;
		if (!v.heard) {
			v.heard = { From: v.currentTime, Began: performance.now(), Stalls: 0 };
			v.addEventListener('waiting', () => v.heard.Stalls++);
		}
		return { Played: v.currentTime - v.heard.From, Took: (performance.now() - v.heard.Began) / 1000,
			Stalls: v.heard.Stalls };
	})()`
	var now struct {
		Played, Took float64 // in seconds
		Stalls       int
	}
	proxytest.WaitFor(t, player+" plays", func() bool {
		b.eval(listen, &now)
		return now.Played > seconds
	})
	t.Logf("%s: %+v", player, now)
	if *harness.Strict && now.Stalls > 0 {
		t.Errorf("%s stalled %d times", player, now.Stalls)
	}
}
