//go:build e2e

package browser

import (
	"slices"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// hls.js, dash.js and Shaka on another site, and so without cookies, play links with the token in the path.
func TestPathLinksPlay(t *testing.T) {
	needBrowser(t, "shaka-player.compiled.js")
	t.Parallel()
	for way, folder := range harness.StartPathLinks(t) {
		t.Run(way, func(t *testing.T) {
			page := openLivePlayers(t, "hls "+folder+"plain.m3u8", "dash "+folder+"manifest.mpd",
				"shaka "+folder+"manifest.mpd")
			var now []liveReport
			proxytest.Must(t, page.awaitPlayers("all play", &now, func() bool {
				isWaiting := func(r liveReport) bool { return r.Frames < 25 || r.AudioBytes == 0 }
				return len(now) == 3 && !slices.ContainsFunc(now, isWaiting)
			}))
		})
	}
}
