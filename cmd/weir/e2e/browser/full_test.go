//go:build e2e

package browser

import (
	"net/http"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// The live, HLS and file players say that the edge is full, and play once its only viewer has left.
func TestPageWaitsForAFullEdge(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-i", harness.ClipPath(), "-c", "copy", "clip.mp4", "-c", "copy", "clip.ts")
	camera := edgetest.Origin(t, origintest.Options{}).URL() + "/live/clock"
	for _, path := range []string{"cam", "ts/clip", "mp4/clip"} {
		t.Run(path, func(t *testing.T) {
			n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-admission.max-viewers=1",
				"-source", "/cam="+camera, "-source", "/other="+camera,
				"-vod", "/ts/*="+dir+"/*.ts", "-vod", "/mp4/*="+dir+"/*.mp4")
			edge := "http://" + n.Front.HTTPAddr().String() + "/"
			other, err := http.Get(edge + "other/live.mp4")
			proxytest.Must(t, err)
			defer other.Body.Close()
			page := openTab(t, edge+path+"/")
			page.waitForText("#message", "The server is full")
			other.Body.Close()
			page.waitUntil(`document.querySelector('video').readyState > 2 && !message.textContent`)
		})
	}
}
