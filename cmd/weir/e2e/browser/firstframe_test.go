//go:build e2e

package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// encodeClip encodes a clip for origintest in dir, with the given resolution, bit rate and keyframe interval in frames.
func encodeClip(t testing.TB, dir, size, rate string, keys int) []byte {
	t.Helper()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	harness.RunFFmpeg(t, dir, "-f", "lavfi", "-i", "testsrc2=size="+size+":rate=25", "-i", harness.ClipPath(), "-map",
		"0:v", "-map", "1:a", "-frames:v", "200",
		"-c:v", "libx264", "-profile:v", "main", "-pix_fmt", "yuv420p", "-preset", "ultrafast", "-bf", "0", "-b:v",
		rate, "-maxrate", rate, "-bufsize", rate,
		"-x264-params", fmt.Sprintf("keyint=%d:min-keyint=%[1]d:scenecut=0:repeat-headers=1:nal-hrd=cbr", keys),
		"-c:a", "copy", "pictures.ts")
	b, err := os.ReadFile(filepath.Join(dir, "pictures.ts"))
	proxytest.Must(t, err)
	return b
}

// firstFrameScript sets window.first to the milliseconds from page load to the first rendered frame.
const firstFrameScript = `(() => {
	const look = setInterval(() => {
		const v = document.querySelector('video');
		if (!v) return;
		clearInterval(look);
		v.requestVideoFrameCallback(now => window.first = now - (window.began || 0));
	}, 4);
})()`

// baselinePages are compared with the edge's page: a static MP4, and hls.js timed from its creation.
var baselinePages = map[string]string{
	"/ready": `<!DOCTYPE html><video muted autoplay src=pictures.mp4></video>`,
	"/hls": `<!DOCTYPE html><video muted></video><script src=hls.min.js></script><script>
		window.began = performance.now();
		const v = document.querySelector('video'), hls = new Hls();
		hls.on(Hls.Events.MANIFEST_PARSED, () => v.play());
		hls.loadSource(new URLSearchParams(location.search).get('src'));
		hls.attachMedia(v);
	</script>`,
}

// BenchmarkFirstFrame measures Chromium's time to first frame for a running 4 Mbit/s feed, on the edge's page and with
// hls.js. A video element with a static file is the baseline. It reports medians of ten.
func BenchmarkFirstFrame(b *testing.B) {
	needBrowser(b)
	for _, seconds := range []int{2, 8} {
		b.Run(fmt.Sprintf("keys=%ds", seconds), func(b *testing.B) {
			dir := b.TempDir()
			origin := edgetest.Origin(b, origintest.Options{Clip: encodeClip(b, dir, "1280x720", "4M", 25*seconds)})
			harness.RunFFmpeg(b, dir, "-i", "pictures.ts", "-c", "copy", "-bsf:a", "aac_adtstoasc", "-movflags",
				"+faststart", "pictures.mp4")
			baseline := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch r.URL.Path {
				case "/pictures.mp4":
					http.ServeFile(w, r, filepath.Join(dir, "pictures.mp4"))
				case "/hls.min.js":
					http.ServeFile(w, r, filepath.Join(playerDir, "hls.min.js"))
				default:
					fmt.Fprint(w, baselinePages[r.URL.Path])
				}
			}))
			b.Cleanup(baseline.Close)
			n := harness.StartNode(b, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin", origin.URL())
			edge := "http://" + n.Front.HTTPAddr().String() + harness.LivePath
			edgetest.Watch(b, "rtsp://"+n.Front.RTSPAddr().String()+harness.LivePath, "tcp")
			<-time.After(2 * time.Duration(seconds) * time.Second) // fills the GOP cache
			tab := openTab(b, baseline.URL+"/none")
			tab.call("Page.enable", nil, &struct{}{})
			tab.call("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": firstFrameScript}, &struct{}{})
			for b.Loop() {
				took := map[string][]float64{}
				for range 10 {
					for name, url := range map[string]string{
						"page": edge + "/", "ready": baseline.URL + "/ready",
						"hls": baseline.URL + "/hls?src=" + edge + "/index.m3u8",
					} {
						took[name] = append(took[name], tab.timeToFirstFrame(url))
					}
				}
				for name, all := range took {
					slices.Sort(all)
					b.ReportMetric((all[4]+all[5])/2, name+"-ms")
				}
			}
		})
	}
}

// timeToFirstFrame opens url and returns the time until it renders a frame.
func (b *tab) timeToFirstFrame(url string) (ms float64) {
	b.t.Helper()
	b.call("Page.navigate", map[string]any{"url": url}, &struct{}{})
	proxytest.WaitFor(b.t, "the first frame of "+url, func() bool {
		b.eval(fmt.Sprintf("location.href === %q && window.first || 0", url), &ms)
		return ms > 0
	})
	return ms
}
