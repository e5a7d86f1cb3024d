//go:build e2e

package browser

import (
	"fmt"
	"image"
	"image/png"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// An embed that is opened before the encoder starts shows the poster, plays the event, and waits again after its end.
// Another site cannot embed it.
func TestEventFromWaitingPageToEnd(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	poster, err := os.Create(filepath.Join(t.TempDir(), "poster.png"))
	proxytest.Must(t, err)
	defer poster.Close()
	proxytest.Must(t, png.Encode(poster, image.NewGray(image.Rect(0, 0, 16, 9))))
	embed := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `<!DOCTYPE html><iframe src="//%s/live/show?embed"></iframe>`, r.URL.RawQuery)
	})
	site, other := httptest.NewServer(embed), httptest.NewServer(embed)
	t.Cleanup(site.Close)
	t.Cleanup(other.Close)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-publish", "/live/",
		"-front.poster", "/live/="+poster.Name(), "-front.embed-site", site.URL)
	edge := n.Front.HTTPAddr().String()

	b := openTab(t, site.URL+"/?"+edge, "--disable-web-security") // lets the test look into the frame
	const player = "window[0].document"
	shows := func(state, message string, hasPoster bool) {
		t.Helper()
		b.waitUntil(fmt.Sprintf(`($ => $('#state').textContent === %q && $('#message').textContent.includes(%q) &&
			$('#poster img').naturalWidth === 16 && $('#poster').hidden !== %t)(s => %s.querySelector(s))`,
			state, message, hasPoster, player))
	}
	shows("waiting", "has not started", true)
	for range 2 {
		encoder := proxytest.Start(t, exec.Command("ffmpeg", "-nostdin", "-re", "-stream_loop", "-1", "-i",
			harness.ClipPath(), "-an", "-c", "copy", "-f", "rtsp", "rtsp://"+n.Front.RTSPAddr().String()+"/live/show"))
		shows("live", "", false)
		encoder.Kill()
		shows("waiting", "has ended", true)
	}

	b.recordConsole()
	b.call("Page.navigate", map[string]string{"url": other.URL + "/?" + edge}, new(any))
	proxytest.WaitFor(t, "the browser to block the frame", func() bool {
		b.waitUntil("true") // reads the events
		return strings.Contains(strings.Join(b.consoleErrors, ""), "frame-ancestors")
	})
}
