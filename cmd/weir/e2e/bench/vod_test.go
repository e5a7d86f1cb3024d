//go:build e2e

package bench

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"sync/atomic"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// BenchmarkVODFirstSegment measures the time to the first segment of a two-hour asset that is not yet open: both
// playlists, the init segment and one media segment.
func BenchmarkVODFirstSegment(b *testing.B) {
	dir := b.TempDir()
	harness.RunFFmpeg(b, dir, "-i", harness.ClipPath(), "-c", "copy", "-bsf:a", "aac_adtstoasc", "clip.mp4")
	harness.RunFFmpeg(b, dir, "-stream_loop", "-1", "-i", "clip.mp4", "-t", "7200", "-c", "copy", "movie.mp4")
	var ranges atomic.Int64
	files := &harness.FileOrigin{Dir: dir}
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ranges.Add(1)
		r.URL.Path = "/movie.mp4" // every name maps to the same file
		files.ServeHTTP(w, r)
	}))
	b.Cleanup(origin.Close)
	n := harness.StartNode(b, "-http", "127.0.0.1:0", "-splitter.udp", "", "-vod",
		"/cinema/*="+origin.URL+"/*.mp4")
	get := func(url string) string {
		res, err := http.Get(url)
		proxytest.Must(b, err)
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		proxytest.Must(b, err)
		return string(body)
	}
	assets := 0
	for b.Loop() {
		assets++
		at := fmt.Sprintf("http://%s/cinema/%d/", n.Front.HTTPAddr(), assets)
		get(at + "index.m3u8")
		names := regexp.MustCompile(`film_0_\w+\.m(p4|4s)`).FindAllString(get(at+"film_0.m3u8"), 2)
		if len(names) != 2 || len(get(at+names[0])) < 500 || len(get(at+names[1])) < 10000 {
			b.Fatalf("%s: no segment: %q", path.Base(at), names)
		}
	}
	b.ReportMetric(float64(ranges.Load())/float64(assets), "ranges/op")
}
